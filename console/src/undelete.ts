// Writes back the keys that a prefix had at an earlier revision, and has lost since.

import { bytes, call, span } from "./api";
import { type Bytes, prefixEnd } from "./bytes";
import { type Int, counted } from "./format";

/** A transaction stays below the default limits of a member. */
const BATCH_KEYS = 50;
const BATCH_BYTES = 1 << 20;

interface Pair {
  key: string;
  value?: string;
  lease?: Int;
}

export interface Undeleted {
  restored: number;
  /** Keys that exist now. They keep their values. */
  existing: number;
  /** Keys that had a lease. Without it, a lock would never be released. */
  leased: number;
}

/** It can be repeated after a failure, because it never overwrites a key. */
export async function undelete(prefix: Bytes, revision: number): Promise<Undeleted> {
  const counts = { restored: 0, existing: 0, leased: 0 };
  await copy(prefix, revision, counts).catch(({ message }: Error) => {
    const cause = message.includes("compacted")
      ? "that history is no longer kept. Restore the prefix from a backup, as docs/restore.md describes"
      : message;
    throw new Error(`The restore stopped after ${counted(counts.restored, "key")}: ${cause}`);
  });
  return counts;
}

async function copy(prefix: Bytes, revision: number, counts: Undeleted): Promise<void> {
  for (let from = prefix; ;) {
    const request = { ...span(from, prefixEnd(prefix)), revision, limit: BATCH_KEYS };
    const { kvs = [], more } = await call<{ kvs?: Pair[]; more?: boolean }>("kv/range", request);
    const pairs = kvs.filter((pair) => !pair.lease);
    counts.leased += kvs.length - pairs.length;
    while (pairs.length) {
      let size = 0;
      const end = pairs.findIndex((it) => (size += (it.key + it.value).length) > BATCH_BYTES);
      const created = await createMissing(pairs.splice(0, end < 0 ? Infinity : end || 1));
      for (const isCreated of created) counts[isCreated ? "restored" : "existing"]++;
    }
    if (!more) return;
    from = `${bytes(kvs.at(-1)!.key)}\0`;
  }
}

async function createMissing(pairs: Pair[]): Promise<boolean[]> {
  const success = pairs.map(({ key, value }) => ({
    request_txn: {
      compare: [{ key, target: "CREATE", create_revision: 0 }],
      success: [{ request_put: { key, value } }],
    },
  }));
  type Answer = { responses: { response_txn: { succeeded?: boolean } }[] };
  const { responses } = await call<Answer>("kv/txn", { success });
  return responses.map((it) => !!it.response_txn.succeeded);
}
