// The heaviest clients, key prefixes, users and addresses of this member.

import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { bytes, call } from "./api";
import { fromText, shown } from "./bytes";
import { count, size } from "./format";
import { useLoad, useTicks } from "./live";
import { Badge, Problem, Table } from "./parts";
import { type Reading, type Usage, ratesBetween } from "./rates";

const INTERVAL_MS = 2000;
const ROWS = 10;
const ORDERS = [
  ["Load", "work"],
  ["Requests", "requests"],
  ["Bytes", "bytes"],
  ["Time", "seconds"],
] as const;

type Columns = Record<string, (row: Usage) => ComponentChildren>;

const user = (it: Usage) => (
  <>
    {it.user ? shown(fromText(it.user)) : <span class="dim">(anonymous)</span>}{" "}
    {it.keyspace && <Badge tone="plain">keyspace {it.keyspace}</Badge>}
  </>
);
const address = (it: Usage) => it.address ?? <span class="dim">(local)</span>;
const prefix = (it: Usage) => <span class="key">{shown(bytes(it.prefix))}</span>;
const requests = (it: Usage) =>
  [...it.kinds]
    .sort((a, b) => b[1] - a[1])
    .map(([kind, rate]) => `${rate < 10 ? rate.toFixed(1) : count(rate)}\u00a0${kind}`)
    .join(", ");

export function Load({ member, isRoot }: { member?: string; isRoot?: boolean }) {
  const [order, setOrder] = useState<(typeof ORDERS)[number][1]>("work");
  const latest = useRef<Reading | undefined>(undefined);
  const measure = async (signal: AbortSignal) => {
    const before = latest.current;
    latest.current = await call<Reading>("inspect/load", {}, signal);
    return before && ratesBetween(before, latest.current);
  };
  const { value: rates, error } = useLoad(measure, [], useTicks(INTERVAL_MS));
  const total = rates?.users.reduce((sum, it) => sum + it.work, 0) ?? 0;
  const share = (it: Usage) => it.work / Math.max(total, it.work, 1);
  const ranking = (label: string, rows: Usage[], subject: Columns) => (
    <>
      <h2>{label}</h2>
      <Table
        label={label}
        rows={rows.toSorted((a, b) => b[order] - a[order]).slice(0, ROWS)}
        empty="There was no load."
        columns={{
          ...subject,
          Load: (it) => (
            <div class="row">
              <meter aria-label="Share of the load" value={share(it)} />
              <span>{Math.round(100 * share(it))}%</span>
            </div>
          ),
          "Requests/s": requests,
          "Bytes/s": (it) => size(it.bytes),
          "Time/s": (it) => `${it.seconds.toFixed(2)}\u00a0s`,
        }}
      />
    </>
  );
  return (
    <div class="page load">
      <h1>Load</h1>
      <Problem error={error} />
      <p class="dim">
        This page shows {isRoot ? "the" : "only your own"} current load on {member ?? "this member"}
        . Run <code>quorate top</code> to add up all members.
      </p>
      <div class="views" role="group" aria-label="Rank by">
        {ORDERS.map(([label, field]) => (
          <button aria-pressed={field === order} onClick={() => setOrder(field)}>
            {label}
          </button>
        ))}
      </div>
      {!rates && !error && <p class="dim">Measuring…</p>}
      {rates && !error && (
        <>
          {ranking("Clients", rates.clients, { User: user, Address: address })}
          {ranking("Key prefixes", rates.prefixes, { Prefix: prefix, User: user })}
          {ranking("Users", rates.users, { User: user })}
          {ranking("Addresses", rates.addresses, { Address: address })}
        </>
      )}
    </div>
  );
}
