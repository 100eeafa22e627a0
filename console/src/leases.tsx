// Leases with the time that remains, and locks with their queues.

import { useState } from "preact/hooks";
import { bytes, call, read, replace } from "./api";
import { type Bytes, shown } from "./bytes";
import { type Int, count, counted, duration, int, leaseId, time } from "./format";
import { CHANGED } from "./history";
import { useLoad, useTicks } from "./live";
import { Badge, KeyLink, Problem, Table, useQuestion } from "./parts";
import { useRights } from "./rights";

interface Lease {
  id: string;
  ttl: Int;
  remaining_ms?: Int;
  key_count?: Int;
  keys?: string[];
  is_revocable?: boolean;
}

const KEYS_COUNTED = 10_000;

function KeysOf({ lease: { keys = [], key_count } }: { lease: Lease }) {
  const more = int(key_count) - keys.length;
  return (
    <ul>
      {keys.map((key) => (
        <li>
          <KeyLink of={bytes(key)} />
        </li>
      ))}
      {more > 0 && (
        <li>
          and {int(key_count) >= KEYS_COUNTED && "at least "}
          {count(more)} more
        </li>
      )}
    </ul>
  );
}

export function Leases() {
  const [pages, setPages] = useState<string[]>([]);
  const from = pages.at(-1);
  const ticks = useTicks(1000);
  const { value, error, reload } = useLoad(
    async (signal) => ({
      ...(await call<{ leases?: Lease[]; next?: string }>("inspect/leases", { from }, signal)),
      at: performance.now(),
    }),
    [from],
    Math.floor(ticks / 2),
  );
  const [ask, dialog] = useQuestion(reload);
  const remaining = (lease: Lease) => int(lease.remaining_ms) - (performance.now() - value!.at);
  const revoke = (lease: Lease) =>
    ask({
      title: `Revoke lease ${leaseId(lease.id)}`,
      verb: "Revoke",
      toType: "revoke",
      children: (
        <>
          <p>
            This deletes the {counted(lease.key_count, "key")} attached to the lease. The client
            that holds the lease keeps running.
          </p>
          <KeysOf lease={lease} />
        </>
      ),
      act: () => call("lease/revoke", { ID: lease.id }),
    });
  return (
    <div class="page">
      <h1>Leases</h1>
      <Problem error={error} />
      <Table
        label="Leases"
        rows={value && (value.leases ?? [])}
        empty="There are no leases. A key that is attached to a lease is deleted when the lease expires."
        columns={{
          Lease: (it) => <code>{leaseId(it.id)}</code>,
          Remaining: (it) =>
            it.remaining_ms === undefined ? (
              "unknown"
            ) : (
              <div class="row">
                <meter aria-label="Time remaining" max={int(it.ttl) * 1000} value={remaining(it)} />
                <span role="timer">{duration(remaining(it))}</span>
              </div>
            ),
          TTL: (it) => duration(int(it.ttl) * 1000),
          Keys: (it) => <KeysOf lease={it} />,
          Actions:
            !!value?.leases?.some((it) => it.is_revocable) &&
            ((it) =>
              it.is_revocable && (
                <button class="destructive" onClick={() => revoke(it)}>
                  Revoke
                </button>
              )),
        }}
      />
      <div class="row">
        {from && <button onClick={() => setPages(pages.slice(0, -1))}>Previous</button>}
        {value?.next && <button onClick={() => setPages([...pages, value.next!])}>Next</button>}
      </div>
      {dialog}
    </div>
  );
}

interface Claim {
  key: Bytes;
  lease: string;
  create_revision: Int;
  unix_ms: Int;
  author?: string;
  /** The value that the leader of an election publishes. It is loaded only for a holder. */
  value?: Bytes;
}

const CLAIM_PAGES_MAX = 25;
const SHOWN_MAX = 50;

/** By name, each in the order of its queue. */
async function loadLocks(signal: AbortSignal) {
  const locks = new Map<Bytes, Claim[]>();
  const nameOf = (key: Bytes) => key.slice(0, key.lastIndexOf("/"));
  let from: string | undefined = "";
  for (let pages = 0; from !== undefined && pages < CLAIM_PAGES_MAX; pages++) {
    const page: { claims?: Claim[]; next?: string } = await call(
      "inspect/claims",
      { from },
      signal,
    );
    for (const claim of page.claims ?? []) {
      const key = bytes(claim.key);
      if (!locks.has(nameOf(key))) locks.set(nameOf(key), []);
      locks.get(nameOf(key))!.push({ ...claim, key });
    }
    from = page.next;
  }
  // Of a queue that was cut off, the holder is not known.
  if (from) locks.delete(nameOf(bytes(from)));
  locks.forEach((queue) => queue.sort((a, b) => int(a.create_revision) - int(b.create_revision)));
  const listed = [...locks].slice(0, SHOWN_MAX);
  for (const [, [holder]] of listed) holder.value = (await read(holder.key, 0, signal)).value;
  return { locks: listed, isCut: !!from || locks.size > SHOWN_MAX };
}

export function Locks({ changes }: { changes: number }) {
  const { mayChangeKey } = useRights();
  const { value, error } = useLoad(loadLocks, [], changes);
  const [ask, dialog] = useQuestion();
  const release = (name: Bytes, [holder, next]: Claim[]) =>
    ask({
      title: `Release ${shown(name, 80)}`,
      verb: "Release",
      toType: "release",
      children: (
        <p>
          The holder{holder.author && `, ${holder.author},`} keeps running and may act as if it
          still held the lock.{" "}
          {next
            ? "The next client in the queue acquires it immediately."
            : "No other client is waiting."}
        </p>
      ),
      async act() {
        const now = await read(holder.key);
        if (now.createRevision !== int(holder.create_revision) || (await replace(now)))
          throw new Error(CHANGED);
      },
    });
  return (
    <div class="page">
      <h1>Locks and elections</h1>
      <Problem error={error} />
      {value?.locks.length === 0 && <p class="dim">There are no locks or elections.</p>}
      {value?.locks.map(([name, queue]) => (
        <>
          <div class="row">
            <h2 class="key">{shown(name, 200) || "(empty name)"}</h2>
            <span class="dim grows">{count(queue.length - 1)} waiting</span>
            {mayChangeKey(queue[0].key) && (
              <button class="destructive" onClick={() => release(name, queue)}>
                Release
              </button>
            )}
          </div>
          <Table
            label={`Queue for ${shown(name, 200)}`}
            rows={queue.slice(0, SHOWN_MAX)}
            columns={{
              Position: (it) =>
                it === queue[0] ? (
                  <Badge tone="good">holder</Badge>
                ) : (
                  `#${queue.indexOf(it)} in queue`
                ),
              Value: !!queue[0].value && ((it) => it.value && <code>{shown(it.value, 80)}</code>),
              Client: (it) => it.author,
              Since: (it) => time(it.unix_ms),
              Key: (it) => <KeyLink of={it.key} />,
            }}
          />
        </>
      ))}
      {value?.isCut && (
        <p class="note">Some locks are not shown. You can find their keys on the Keys page.</p>
      )}
      {dialog}
    </div>
  );
}
