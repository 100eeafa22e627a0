// One value in four views, and the difference between two.

import { useMemo, useState } from "preact/hooks";
import type { Rendered } from "./api";
import { type Bytes, hexDump, plainText, toHex, toText, visible } from "./bytes";
import { counted, size } from "./format";
import { Copy } from "./save";
import { highlighted } from "./syntax";

/** More is laid out only on request, since that takes long. */
const TEXT_MAX = 32 << 10;
const HEX_MAX = 8 << 10;
const DIFF_LINES_MAX = 1000;
const CONTEXT_LINES = 3;
/** Pairs of lines that are compared. Beyond that, all that differs is shown as replaced. */
const COMPARED_MAX = 1_000_000;

export function Value({ value, rendered }: { value: Bytes; rendered: Rendered }) {
  const [chosen, choose] = useState<string>();
  const [isWhole, setWhole] = useState(false);
  const text = useMemo(() => toText(value), [value]);
  const views: Record<string, string | undefined> = {
    Text: text,
    JSON: rendered.json,
    YAML: rendered.yaml,
    Hex: value,
  };
  const best = rendered.kind
    ? "YAML"
    : rendered.json
      ? "JSON"
      : text === undefined
        ? "Hex"
        : "Text";
  const view = chosen && views[chosen] !== undefined ? chosen : best;
  const max = isWhole ? Infinity : view === "Hex" ? HEX_MAX : TEXT_MAX;
  const all = views[view]!;
  const laidOut = useMemo(() => {
    const part = all.slice(0, max);
    if (view === "Hex") return hexDump(part);
    const hasSyntax = (view === "JSON" || view === "YAML") && part.length <= TEXT_MAX;
    return hasSyntax ? highlighted(visible(part), view) : visible(part);
  }, [all, view, max]);
  return (
    <>
      <div class="views" role="group" aria-label="Show as">
        {Object.keys(views).map((name) => (
          <button
            aria-pressed={name === view}
            disabled={views[name] === undefined}
            onClick={() => choose(name)}
          >
            {name}
          </button>
        ))}
        {rendered.kind && <span class="dim">Kubernetes {rendered.kind}</span>}
        <Copy what="value" text={() => (view === "Hex" ? toHex(all) : all)} />
      </div>
      {rendered.problem && <p class="note">The value could not be decoded: {rendered.problem}.</p>}
      <pre class={view === "Hex" ? "" : "wraps"} tabIndex={0} role="group" aria-label="Value">
        {laidOut || <span class="dim">(empty)</span>}
      </pre>
      {all.length > max && (
        <button onClick={() => setWhole(true)}>Show all {size(value.length)}</button>
      )}
    </>
  );
}

/** What is compared of a value: what a person would read. */
export const comparable = (value: Bytes = "", { kind, yaml, json }: Rendered = {}) =>
  (kind ? yaml : value.trim().includes("\n") ? undefined : json) ??
  plainText(value) ??
  hexDump(value);

type Line = [sign: " " | "-" | "+", text: string];

function difference(before: string[], after: string[]): Line[] {
  const shorter = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const [a, b] = [before, after].map((lines) => lines.slice(head, lines.length - tail));
  // For each place in both, how many lines they have in common from there on.
  const width = b.length + 1;
  const common = new Uint16Array(a.length * width > COMPARED_MAX ? 0 : (a.length + 1) * width);
  const from = (i: number, j: number) => common[i * width + j] ?? 0;
  for (let i = common.length ? a.length - 1 : -1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i * width + j] =
        a[i] === b[j] ? from(i + 1, j + 1) + 1 : Math.max(from(i + 1, j), from(i, j + 1));
    }
  }
  const middle: Line[] = [];
  for (let [i, j] = [0, 0]; i < a.length || j < b.length;) {
    if (a[i] === b[j]) middle.push([" ", a[(j++, i++)]]);
    else if (i < a.length && from(i + 1, j) >= from(i, j + 1)) middle.push(["-", a[i++]]);
    else middle.push(["+", b[j++]]);
  }
  const same = (lines: string[]) => lines.map((text): Line => [" ", text]);
  return [...same(before.slice(0, head)), ...middle, ...same(before.slice(before.length - tail))];
}

export function Diff({ label, before, after }: { label: string; before: string; after: string }) {
  const lines = useMemo(() => {
    const all = difference(before ? before.split("\n") : [], after ? after.split("\n") : []);
    const isNear = (at: number) =>
      all
        .slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1)
        .some(([sign]) => sign !== " ");
    return all.flatMap((line, at): Line[] =>
      isNear(at) ? [line] : isNear(at - 1) ? [[" ", "…"]] : [],
    );
  }, [before, after]);
  if (!lines.length) return <p class="dim">There are no differences.</p>;
  const cut = (text: string) => visible(text.length > 2000 ? `${text.slice(0, 2000)}…` : text);
  return (
    <pre class="diff wraps" tabIndex={0} role="group" aria-label={label}>
      {lines.slice(0, DIFF_LINES_MAX).map(([sign, text]) => {
        const Tag = sign === "+" ? "ins" : sign === "-" ? "del" : "span";
        return <Tag>{`${sign} ${cut(text)}`}</Tag>;
      })}
      {lines.length > DIFF_LINES_MAX && (
        <span>and {counted(lines.length - DIFF_LINES_MAX, "more line")}</span>
      )}
    </pre>
  );
}
