// Numbers and times for people. The gateway sends 64-bit numbers as text, and leaves 0 out.

export type Int = string | number | undefined;

// Intl would do, but takes longer to start than all the rest of the page.
const grouped = (whole: number) => String(whole).replace(/\B(?=(\d{3})+$)/g, ",");

export const int = (value: Int) => Number(value ?? 0);
export const count = (value: Int) => grouped(Math.round(int(value)));
export const counted = (value: Int, noun: string) =>
  `${count(value)} ${noun}${int(value) === 1 ? "" : "s"}`;
export const leaseId = (id: string) => BigInt.asUintN(64, BigInt(id)).toString(16);

export function size(value: Int): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, int(value))) / 10));
  const unit = ["B", "KiB", "MiB", "GiB", "TiB"][power];
  return `${(int(value) / 1024 ** power).toFixed(power ? 1 : 0)}\u00a0${unit}`;
}

/** In the browser's time zone, as 2026-01-31 14:30:00 UTC or 2026-01-31 15:30:00 +01:00. */
export function time(unixMs: Int): string {
  const offset = -new Date(int(unixMs)).getTimezoneOffset();
  const iso = (ms: number) => new Date(ms).toISOString();
  const zone = (offset < 0 ? "-" : "+") + iso(Math.abs(offset) * 60_000).slice(11, 16);
  const local = iso(int(unixMs) + offset * 60_000)
    .slice(0, 19)
    .replace("T", " ");
  return `${local} ${offset ? zone : "UTC"}`;
}

/** The same, without the date if that is today. */
export function clock(unixMs: Int): string {
  const text = time(unixMs);
  return text.startsWith(time(Date.now()).slice(0, 10)) ? text.slice(11) : text;
}

export function duration(ms: number): string {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  return `${count(Math.floor(s / 3600))} h ${Math.floor(s / 60) % 60} min`;
}
