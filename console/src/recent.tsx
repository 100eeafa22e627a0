// The latest changes to keys that the user may read.
//
// They come from a short watch that replays the last revisions, so the member enforces permissions.
// A watch also sends values, which may be large. The replay therefore starts with one revision, and
// reaches further back only while it needs more rows and is within its byte budget.

import { useMemo, useRef } from "preact/hooks";
import { bytes, call, span } from "./api";
import type { Bytes } from "./bytes";
import type { Status } from "./cluster";
import { type Int, clock, count, int, time } from "./format";
import { useLoad, useTicks } from "./live";
import { KeyLink, Problem } from "./parts";
import { type Span, useRights } from "./rights";
import { stream } from "./stream";

const ROWS = 8;
const LOOKBACKS = [1, ROWS, 100, 1000];
const BUDGET_BYTES = 1 << 20;
/** After a large replay the next one waits, to keep the average below this rate. */
const BYTES_PER_MS = 256;
const REPLAY_MS_MAX = 10_000;

/** One revision, represented by the first key that it changed. */
interface Change {
  revision: number;
  key: Bytes;
  action: "created" | "updated" | "deleted";
  keys: number;
  /** The replay stopped within this revision, so `keys` is a lower bound. */
  isPartial?: boolean;
  unixMs?: Int;
  author?: string;
}

interface WatchResponse {
  watch_id?: Int;
  canceled?: boolean;
  cancel_reason?: string;
  fragment?: boolean;
  events?: { type?: string; kv: { key: string; mod_revision: Int; version?: Int } }[];
}

interface Feed {
  changes: Change[];
  /** The last revision that has been replayed. */
  revision: number;
  resumeAtMs: number;
}

async function replay(spans: Span[], from: number, signal: AbortSignal) {
  const found = new Map<number, Change>();
  const watches = spans.map((it) => ({
    create_request: { ...span(...it), start_revision: from, fragment: true },
  }));
  // The member responds to a progress request, with ID -1, once every watcher has caught up.
  const requests = [...watches, { progress_request: {} }];
  let received = 0;
  for await (const [response, length] of stream<WatchResponse>("watch", requests, signal)) {
    if (response.canceled) throw new Error(response.cancel_reason ?? "The watch was canceled.");
    if (int(response.watch_id) === -1) break;
    let change: Change | undefined;
    for (const { type, kv } of response.events ?? []) {
      const revision = int(kv.mod_revision);
      const action = type === "DELETE" ? "deleted" : int(kv.version) === 1 ? "created" : "updated";
      change = found.get(revision) ?? { revision, key: bytes(kv.key), action, keys: 0 };
      change.keys++;
      found.set(revision, change);
    }
    received += length;
    if (received > BUDGET_BYTES) {
      if (change) change.isPartial = response.fragment;
      break;
    }
  }
  return { found: [...found.values()], received };
}

/** A watch event has no time or author, so they come from the key's history. */
async function addProvenance(change: Change, signal: AbortSignal): Promise<void> {
  type History = { changes?: { revision: Int; unix_ms: Int; author?: string }[] };
  for (const limit of [2 * ROWS, 1000]) {
    if (change.unixMs) return;
    const history = await call<History>(
      "history/changes",
      { key: btoa(change.key), limit },
      signal,
    );
    const entry = history.changes?.find((it) => int(it.revision) === change.revision);
    [change.unixMs, change.author] = [entry?.unix_ms, entry?.author];
  }
}

async function refresh(feed: Feed, spans: Span[], status: Status, signal: AbortSignal) {
  const oldest = Math.max(feed.revision + 1, status.compact_revision, 2);
  if (!spans.length || oldest > status.revision) return feed.changes;
  const known = new Map(feed.changes.map((it) => [it.revision, it]));
  let total = 0;
  for (const lookback of LOOKBACKS) {
    const from = Math.max(oldest, status.revision - lookback + 1);
    const { found, received } = await replay(spans, from, signal);
    for (const change of found) if (!known.has(change.revision)) known.set(change.revision, change);
    total += received;
    feed.resumeAtMs = performance.now() + total / BYTES_PER_MS;
    if (from === oldest || found.length >= ROWS || total > BUDGET_BYTES) break;
  }
  const changes = [...known.values()].sort((a, b) => b.revision - a.revision).slice(0, ROWS);
  // One at a time, because a browser has only six connections to the member.
  for (const it of changes) if (!feed.changes.includes(it)) await addProvenance(it, signal);
  feed.revision = status.revision;
  return (feed.changes = changes);
}

function Row({ change }: { change: Change }) {
  const { key, keys, action, author, unixMs } = change;
  const others = `${change.isPartial ? "at least " : ""}${count(keys - 1)} more`;
  return (
    <li>
      <div class="grows">
        <KeyLink of={key} />
        <p class="dim small">
          {action}
          {keys > 1 && ` with ${others}`}
          {author && ` by ${author}`}
        </p>
      </div>
      <div class="dim small when">
        <p title={unixMs ? time(unixMs) : undefined}>{unixMs ? clock(unixMs) : "–"}</p>
        <p>rev. {change.revision}</p>
      </div>
    </li>
  );
}

export function RecentChanges({ status }: { status: Status }) {
  const { reads, is_root } = useRights();
  const permissions = JSON.stringify(reads);
  const feed = useMemo((): Feed => ({ changes: [], revision: 0, resumeAtMs: 0 }), [permissions]);
  // `useLoad` keeps the first closure, so the current status reaches it through a ref.
  const latest = useRef(status);
  latest.current = status;
  const { value: changes, error } = useLoad(
    async (signal) => {
      if (performance.now() < feed.resumeAtMs) return feed.changes;
      const limited = AbortSignal.any([signal, AbortSignal.timeout(REPLAY_MS_MAX)]);
      return refresh(feed, reads, latest.current, limited);
    },
    [feed],
    useTicks(1000),
  );
  return (
    <section class="card recent" aria-label="Recent changes">
      <div class="row">
        <h2 class="grows">Recent changes</h2>
        <span class="dim small">{is_root ? "Cluster" : "Keys you can read"}</span>
      </div>
      <Problem error={error} />
      {changes?.length === 0 && <p class="dim">No changes were found in the latest revisions.</p>}
      <ul class="list">
        {changes?.map((it) => (
          <Row key={it.revision} change={it} />
        ))}
      </ul>
    </section>
  );
}
