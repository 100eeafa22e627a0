// The points of the overview's charts. The member records them, and keeps the last five minutes.

import { get } from "./api";

export const SAMPLE_MS = 2000;
export const WINDOW_MS_MAX = 300_000;
/** Points that are further apart leave a gap in the charts. */
export const GAP_MS = 10_000;

/** Rates and latencies cover the time since the previous point. */
export interface Point {
  atMs: number;
  bytes?: number;
  watchers: number;
  leaderChanges: number;
  hasNewLeader?: boolean;
  reads: number;
  writes: number;
  revisions?: number;
  readMs?: number;
  writeMs?: number;
}

export interface Samples {
  /** False if the points replace the known ones, such as after a restart of the member. */
  isContinued: boolean;
  points: Point[];
  /** The keyspaces that a limit has affected in the last seconds. */
  limited: [keyspace: string, limit: "quota" | "rate"][];
}

let known: Point[] = [];

/** Asks only for the points that are new, and returns all of them. */
export async function loadSamples(signal: AbortSignal): Promise<Samples> {
  const samples = await get<Samples>(`samples?after=${known.at(-1)?.atMs ?? 0}`, signal);
  const all = samples.isContinued ? [...known, ...samples.points] : samples.points;
  known = all
    .map((point, at) => ({
      ...point,
      hasNewLeader: point.leaderChanges > (all[at - 1] ?? point).leaderChanges,
    }))
    .filter((point) => all.at(-1)!.atMs - point.atMs <= WINDOW_MS_MAX);
  return { ...samples, points: known };
}
