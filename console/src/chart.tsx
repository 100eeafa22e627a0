// A small time-series chart. Its legend shows the latest values, or those under the pointer.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { clock } from "./format";
import { GAP_MS, type Point, WINDOW_MS_MAX } from "./samples";

export interface Series {
  name: string;
  of: Exclude<keyof Point, "atMs" | "hasNewLeader">;
}

interface Props {
  title: string;
  /** Whose figure this is: one member's or the cluster's. */
  scope: string;
  points: Point[];
  series: Series[];
  format(value: number): string;
  /** Rounds the axis in powers of 1,024. */
  isBytes?: boolean;
  /** Draws steps, for a value that changes at one moment. */
  isStepped?: boolean;
  children?: ComponentChildren;
}

type Spot = [x: number, y: number];

/** The time axis grows with the data, so that a page that was just opened is not mostly empty. */
const WINDOWS_MS = [30_000, 60_000, 120_000, 180_000, WINDOW_MS_MAX];

/** A round number above `value`, whose half is a whole number too. */
function axisTop(value: number, isBytes = false): number {
  const least = Math.max(2, value * 1.05);
  if (isBytes) return 2 ** Math.ceil(Math.log2(least));
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([2, 4, 6, 8].find((step) => step * power >= least) ?? 10);
}

/** Splits a series where a value is missing. */
function runsOf(points: Point[], { of }: Series, place: (at: number, value: number) => Spot) {
  const runs: Spot[][] = [];
  points.forEach((point, at) => {
    const [value, before] = [point[of], points[at - 1]];
    if (value === undefined) return;
    if (before?.[of] === undefined || point.atMs - before.atMs >= GAP_MS) runs.push([]);
    runs[runs.length - 1].push(place(point.atMs, value));
  });
  return runs;
}

function Line({ run, isStepped }: { run: Spot[]; isStepped?: boolean }) {
  const path = `M${run[0]}${run.map(([x, y]) => (isStepped ? `H${x}V${y}` : `L${x},${y}`)).join("")}`;
  return (
    <>
      <path class="area" d={`${path}V100H${run[0][0]}Z`} />
      <path class="line" d={path} />
    </>
  );
}

export function Chart(props: Props) {
  const { points, series, format } = props;
  const [pointer, setPointer] = useState<number>();
  const endMs = points.at(-1)?.atMs ?? 0;
  const spanMs = endMs - (points[0]?.atMs ?? 0);
  const windowMs = WINDOWS_MS.find((it) => it >= spanMs) ?? WINDOW_MS_MAX;
  const values = points.flatMap((point) => series.map(({ of }) => point[of] ?? 0));
  const top = axisTop(Math.max(0, ...values), props.isBytes);
  const x = (atMs: number) => 100 - ((endMs - atMs) / windowMs) * 100;
  const place = (atMs: number, value: number): Spot => [x(atMs), 100 - (value / top) * 100];
  const distance = (point: Point) => Math.abs(x(point.atMs) - (pointer ?? 100));
  const chosen = points.toSorted((a, b) => distance(a) - distance(b)).at(0);
  const inspected = pointer === undefined ? undefined : chosen;
  const moved = (event: PointerEvent) => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
    setPointer(((event.clientX - left) / width) * 100);
  };
  return (
    <section class="card chart" aria-label={props.title}>
      <div class="row">
        <h2 class="grows">{props.title}</h2>
        <span class="dim small">{props.scope}</span>
      </div>
      <div class="legend">
        {series.map(({ name, of }, at) => (
          <p class={`series-${at}`}>
            <b>{chosen?.[of] === undefined ? "–" : format(chosen[of])}</b>{" "}
            <span class="dim small">{name}</span>
          </p>
        ))}
        {props.children}
      </div>
      <div class="plot dim" aria-hidden="true">
        <div class="y-axis">
          {[top, top / 2, 0].map((value) => (
            <span>{value ? format(value).replace(/\.0\b|^≤ /, "") : 0}</span>
          ))}
        </div>
        <svg
          viewBox="0 0 100 100"
          preserveAspectRatio="none"
          onPointerMove={moved}
          onPointerLeave={() => setPointer(undefined)}
        >
          <path class="grid" d="M0,0H100M0,50H100M0,100H100" />
          {points.map((it) => it.hasNewLeader && <path class="event" d={`M${x(it.atMs)},0V100`} />)}
          {series.map((it, at) => (
            <g class={`series-${at}`}>
              {runsOf(points, it, place).map((run) => (
                <Line run={run} isStepped={props.isStepped} />
              ))}
            </g>
          ))}
          {inspected && <path class="pointer" d={`M${x(inspected.atMs)},0V100`} />}
        </svg>
        <div class="x-axis">
          <span>{windowMs < 60_000 ? `${windowMs / 1000} s` : `${windowMs / 60_000} min`} ago</span>
          <span>{inspected ? clock(inspected.atMs) : "now"}</span>
        </div>
      </div>
    </section>
  );
}
