// What the reader may do, so that nothing else is offered. It is the member that enforces it.

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { bytes, call } from "./api";
import { type Bytes, prefixEnd } from "./bytes";

/** An empty end is none. */
export type Span = [start: Bytes, end: Bytes];

export interface Rights {
  is_auth_enabled?: boolean;
  user?: string;
  is_root?: boolean;
  is_read_only?: boolean;
  reads: Span[];
  writes: Span[];
}

export async function loadRights(signal: AbortSignal): Promise<Rights> {
  type Spans = { start?: string; end?: string }[];
  const answer = await call<{ reads?: Spans; writes?: Spans }>("inspect/rights", {}, signal);
  const spans = (all: Spans = []) => all.map((it): Span => [bytes(it.start), bytes(it.end)]);
  return { ...answer, reads: spans(answer.reads), writes: spans(answer.writes) };
}

export const RightsContext = createContext<Rights>({ reads: [], writes: [] });

export function useRights() {
  const rights = useContext(RightsContext);
  const covers = (spans: Span[], [start, end]: Span) =>
    spans.some((it) => it[0] <= start && (!it[1] || (!!end && end <= it[1])));
  // A change is a comparison and a write, and so needs both rights.
  const mayChange = (span: Span) =>
    !rights.is_read_only && covers(rights.writes, span) && covers(rights.reads, span);
  return {
    ...rights,
    mayCreate: !rights.is_read_only && rights.writes.length > 0 && rights.reads.length > 0,
    mayManage: !rights.is_read_only && !!rights.is_root,
    mayChangeKey: (key: Bytes) => mayChange([key, `${key}\0`]),
    mayChangeFolder: (prefix: Bytes) => mayChange([prefix, prefixEnd(prefix)]),
  };
}
