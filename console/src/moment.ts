// Reads an age or a time, in the forms that the console and the command line print.

const UNITS_MS: Record<string, number> = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5, w: 6048e5 };
const AMOUNT = /(\d*\.?\d+) ?(ms|[smhdw])(?:ec(?:ond)?s?|in(?:ute)?s?|ours?|ays?|eeks?)? ?/g;
const TIME =
  /^(\d{4}-\d\d-\d\d)?[T ]?(\d\d:\d\d(?::\d\d(?:\.\d+)?)?)? ?(Z|UTC|GMT|[+-]\d\d:\d\d)?$/;

/** A time without a zone is local, and one without a date is within the last day. */
function timeOf(text: string): number {
  const [, date, ofDay, name = ""] = TIME.exec(text) ?? [];
  const zone = /^[A-Z]/.test(name) ? "Z" : name;
  const on = (day: string) => Date.parse(`${day}T${ofDay ?? "00:00"}${zone}`);
  const dayOf = (ms: number) => (ms > 0 ? new Date(ms).toISOString().slice(0, 10) : "");
  // Browsers turn February 30 into March 2.
  if (date) return dayOf(Date.parse(date)) === date ? on(date) : NaN;
  const near = [1, 0, -1, -2].map((days) => on(dayOf(Date.now() + days * UNITS_MS.d)));
  return (ofDay && near.find((it) => it <= Date.now())) || NaN;
}

/** Returns a request for POST /v3/history/revision, unless the text is in no known form. */
export function momentOf(text: string): { ago_ms: number } | { unix_ms: number } | undefined {
  let agoMs: number | undefined;
  const rest = text.replace(AMOUNT, (_, amount, unit) => {
    agoMs = (agoMs ?? 0) + Number(amount) * UNITS_MS[unit];
    return "";
  });
  if (agoMs !== undefined && /^(ago)?$/.test(rest))
    return { ago_ms: Math.max(1, Math.ceil(agoMs)) };
  const unix_ms = timeOf(text);
  return unix_ms > 0 ? { unix_ms } : undefined;
}
