// Converts two readings of a member's load counters to rates.

import { type Int, int } from "./format";

export interface Subject {
  user?: string;
  keyspace?: string;
  address?: string;
  /** The key prefix in base64. */
  prefix?: string;
}

interface Row extends Subject {
  id?: string;
  work?: Int;
  activities?: { kind: string; count?: Int; bytes?: Int; time_us?: Int }[];
}

type List = "clients" | "users" | "prefixes";

/** The response of POST /v3/inspect/load. */
export type Reading = { member_id?: string; uptime_us?: Int } & Partial<Record<List, Row[]>>;

/** The load of one subject, in amounts per second. */
export interface Usage extends Subject {
  work: number;
  requests: number;
  bytes: number;
  seconds: number;
  /** The requests of each activity, such as "reads". */
  kinds: Map<string, number>;
}

export type Rates = Record<List | "addresses", Usage[]>;

/** Returns nothing if the member has restarted, or if another one has responded. */
export function ratesBetween(before: Reading, after: Reading): Rates | undefined {
  const seconds = (int(after.uptime_us) - int(before.uptime_us)) / 1e6;
  if (seconds <= 0 || before.member_id !== after.member_id) return undefined;
  const rate = (now: Int, old: Int) => Math.max(0, int(now) - int(old)) / seconds;
  const grouped = (list: List, ...fields: (keyof Subject)[]) => {
    const earlierRows = new Map(before[list]?.map((row) => [row.id, row]));
    const groups = new Map<string, Usage>();
    for (const row of after[list] ?? []) {
      const earlier = earlierRows.get(row.id);
      const name = JSON.stringify(fields.map((field) => row[field]));
      const usage = groups.get(name) ?? idle(row);
      groups.set(name, usage);
      usage.work += rate(row.work, earlier?.work);
      for (const now of row.activities ?? []) {
        const old = earlier?.activities?.find((it) => it.kind === now.kind);
        const requests = rate(now.count, old?.count);
        usage.requests += requests;
        usage.bytes += rate(now.bytes, old?.bytes);
        usage.seconds += rate(now.time_us, old?.time_us) / 1e6;
        if (requests) usage.kinds.set(now.kind, requests + (usage.kinds.get(now.kind) ?? 0));
      }
    }
    return [...groups.values()].filter((it) => it.work || it.seconds);
  };
  return {
    clients: grouped("clients", "user", "keyspace", "address"),
    prefixes: grouped("prefixes", "user", "keyspace", "prefix"),
    users: grouped("users", "user", "keyspace"),
    addresses: grouped("clients", "address"),
  };
}

function idle(subject: Subject): Usage {
  return { ...subject, work: 0, requests: 0, bytes: 0, seconds: 0, kinds: new Map() };
}
