// Turns successive readings of a member's metrics into the points of the overview's charts.
// The member keeps no time series, so they start when the page is opened.

import type { Cluster } from "./cluster";

export const SAMPLE_MS = 2000;
export const WINDOW_MS_MAX = 300_000;
/** Readings that are further apart leave a gap in the charts. */
export const GAP_MS = 10_000;

/** Cumulative request counts by upper bound in seconds, in ascending order. */
type Histogram = Map<number, number>;

interface Reading {
  atMs: number;
  /** Identifies the process, whose counters start at zero. */
  process: string;
  revision: number;
  leaderChanges: number;
  reads: Histogram;
  writes: Histogram;
}

/** Rates and latencies cover the time since the previous point, and are absent after a gap. */
export interface Point {
  atMs: number;
  bytes: number;
  watchers: number;
  leaderChanges: number;
  hasNewLeader?: boolean;
  reads?: number;
  writes?: number;
  revisions?: number;
  readMs?: number;
  writeMs?: number;
}

const BUCKET = /^etcd_server_request_duration_seconds_bucket\{.*type="(\w+)".*le="(.+)"\} (.+)$/gm;

const gauge = (metrics: string, name: string) =>
  Number(metrics.match(new RegExp(`^${name} (.+)$`, "m"))?.[1] ?? 0);

function readingOf({ status, metrics }: Cluster): Reading {
  const [reads, writes]: Histogram[] = [new Map(), new Map()];
  for (const [, type, le, requests] of metrics.matchAll(BUCKET)) {
    const histogram = type === "Range" || type === "ReadonlyTxn" ? reads : writes;
    const bound = le === "+Inf" ? Infinity : Number(le);
    histogram.set(bound, (histogram.get(bound) ?? 0) + Number(requests));
  }
  return {
    atMs: Date.now(),
    process: `${status.member_id} ${status.incarnation}`,
    revision: status.revision,
    leaderChanges: gauge(metrics, "etcd_server_leader_changes_seen_total"),
    reads,
    writes,
  };
}

const added = (before: Histogram, after: Histogram, bound = Infinity) =>
  (after.get(bound) ?? 0) - (before.get(bound) ?? 0);

/** Interpolates within a bucket. The first and last buckets yield their only finite bound. */
function p99Ms(before: Histogram, after: Histogram): number | undefined {
  const rank = added(before, after) * 0.99;
  if (rank <= 0) return undefined;
  let [lower, below] = [0, 0];
  for (const upper of after.keys()) {
    const within = added(before, after, upper);
    if (upper === Infinity) break;
    if (within >= rank) {
      return 1000 * (lower ? lower + ((upper - lower) * (rank - below)) / (within - below) : upper);
    }
    [lower, below] = [upper, within];
  }
  return 1000 * lower;
}

// These outlive the overview, so that its charts are still there after a visit to another page.
let previous: Reading | undefined;
let points: Point[] = [];

export const recorded = () => points;

export function record(cluster: Cluster): void {
  const [before, now] = [previous, readingOf(cluster)];
  const elapsedMs = now.atMs - (before?.atMs ?? 0);
  // A rate over a very short time is mostly noise.
  if (elapsedMs >= 0 && elapsedMs < SAMPLE_MS / 4) return;
  const point: Point = {
    atMs: now.atMs,
    bytes: cluster.status.db_size_in_use_bytes,
    watchers: gauge(cluster.metrics, "etcd_debugging_mvcc_watcher_total"),
    leaderChanges: now.leaderChanges,
  };
  if (before?.process === now.process && elapsedMs > 0 && elapsedMs < GAP_MS) {
    const rate = (events: number) => (Math.max(0, events) * 1000) / elapsedMs;
    point.hasNewLeader = now.leaderChanges > before.leaderChanges;
    point.reads = rate(added(before.reads, now.reads));
    point.writes = rate(added(before.writes, now.writes));
    // A member reports revision 0 until it has opened its store.
    if (before.revision) point.revisions = rate(now.revision - before.revision);
    point.readMs = p99Ms(before.reads, now.reads);
    point.writeMs = p99Ms(before.writes, now.writes);
  }
  previous = now;
  points = points.filter((it) => it.atMs < now.atMs && now.atMs - it.atMs <= WINDOW_MS_MAX);
  points.push(point);
}
