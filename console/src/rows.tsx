// A list of any length, of which only the rows in sight exist in the page.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Child } from "./api";
import { type Bytes, shown } from "./bytes";
import { count, size } from "./format";

const ROW_PX = 30;
const SPARE_ROWS = 8;
const INDENT_MAX = 12;

export interface Row {
  /** Absent in the row that stands for what is not loaded yet. */
  child?: Child;
  /** What its name is shown without. */
  parent: Bytes;
  depth: number;
  isOpen?: boolean;
  /** It stands for keys that are loaded only on request. */
  isGap?: boolean;
}

const identity = ({ child, parent, isGap }: Row) =>
  child ? `${child.is_folder ? "f" : "k"}${child.key}` : `${isGap ? "g" : "m"}${parent}`;

export function Rows<R extends Row>(props: {
  label: string;
  rows: R[];
  isChosen(child: Child): boolean;
  choose(child: Child): void;
  setOpen?(folder: Bytes, isOpen: boolean): void;
  inSight?(rows: R[]): void;
  /** The list scrolls to this key once, when its row appears. */
  revealed?: Bytes;
  fill?(gap: R): void;
}) {
  const { rows } = props;
  const list = useRef<HTMLDivElement>(null);
  const [[top, height], setSight] = useState([0, 0]);
  const [cursor, setCursor] = useState({ at: 0, on: "" });
  const measure = () => setSight([list.current!.scrollTop, list.current!.clientHeight]);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => list.current && measure());
    observer.observe(list.current!);
    return () => observer.disconnect();
  }, []);
  const first = Math.max(0, Math.floor(top / ROW_PX) - SPARE_ROWS);
  const inSight = rows.slice(first, Math.ceil((top + height) / ROW_PX) + SPARE_ROWS);
  useEffect(() => props.inSight?.(inSight));

  // The cursor stays on its key while others come and go.
  const moved = inSight.findIndex((row) => identity(row) === cursor.on);
  const at = moved < 0 ? Math.min(cursor.at, rows.length - 1) : first + moved;
  const moveTo = (to: number) => {
    const at = Math.max(0, Math.min(rows.length - 1, to));
    setCursor({ at, on: identity(rows[at]) });
    list.current!.scrollTop = Math.min(
      at * ROW_PX,
      Math.max(list.current!.scrollTop, (at + 1) * ROW_PX - height),
    );
    measure();
  };
  const revealed = useRef<Bytes>(undefined);
  useEffect(() => {
    if (revealed.current === props.revealed || !height) return;
    const at = rows.findIndex(({ child }) => child && props.isChosen(child));
    if (at < 0) return;
    revealed.current = props.revealed;
    if (at * ROW_PX >= top && (at + 1) * ROW_PX <= top + height) return;
    list.current!.scrollTop = at * ROW_PX - height / 2;
    moveTo(at);
  }, [rows, props.revealed, height]);
  const activate = (row: R) => {
    const { child, isOpen } = row;
    if (row.isGap) props.fill?.(row);
    if (child?.is_folder) props.setOpen?.(child.key, !isOpen);
    if (child) props.choose(child);
  };
  const pressed = (event: KeyboardEvent) => {
    const row = rows[at];
    const folder = row.child?.is_folder ? row.child.key : undefined;
    const page = Math.floor(height / ROW_PX);
    const toParent = () =>
      row.depth && moveTo(rows.findLastIndex((it, place) => place < at && it.depth < row.depth));
    const actions: Record<string, () => unknown> = {
      ArrowDown: () => moveTo(at + 1),
      ArrowUp: () => moveTo(at - 1),
      PageDown: () => moveTo(at + page),
      PageUp: () => moveTo(at - page),
      Home: () => moveTo(0),
      End: () => moveTo(rows.length),
      ArrowRight: () => folder && (row.isOpen ? moveTo(at + 1) : props.setOpen?.(folder, true)),
      ArrowLeft: () => (folder && row.isOpen ? props.setOpen?.(folder, false) : toParent()),
      Enter: () => activate(row),
    };
    if (!actions[event.key] || event.altKey) return;
    event.preventDefault();
    actions[event.key]();
  };
  const isCursorInSight = at >= first && at < first + inSight.length;
  return (
    <>
      <div class="columns" aria-hidden="true">
        <span class="grows">Name</span>
        <span>Keys</span>
        <span>On disk</span>
      </div>
      <div
        ref={list}
        class="rows"
        role="tree"
        tabIndex={0}
        aria-label={props.label}
        aria-keyshortcuts="t"
        aria-activedescendant={isCursorInSight ? "cursor" : undefined}
        onScroll={measure}
        onKeyDown={pressed}
      >
        <div
          role="none"
          style={{ height: `${rows.length * ROW_PX}px`, paddingTop: `${first * ROW_PX}px` }}
        >
          {inSight.map((row, place) => {
            const { child } = row;
            const clicked = () => {
              setCursor({ at: first + place, on: identity(row) });
              activate(row);
            };
            return (
              <div
                key={identity(row)}
                id={first + place === at ? "cursor" : undefined}
                role="treeitem"
                aria-level={row.depth + 1}
                aria-expanded={child?.is_folder ? !!row.isOpen : undefined}
                aria-selected={!!child && props.isChosen(child)}
                style={{ paddingLeft: `${Math.min(row.depth, INDENT_MAX) * 14 + 6}px` }}
                onClick={clicked}
              >
                <span class="key">
                  {child
                    ? shown(child.key.slice(row.parent.length), 200) || "(empty name)"
                    : row.isGap
                      ? "Show more…"
                      : "Loading…"}
                </span>
                <span class="dim">
                  {child?.is_folder && `${child.is_partial ? "≥" : ""}${count(child.keys)}`}
                </span>
                <span class="dim">{child && size(child.bytes)}</span>
              </div>
            );
          })}
        </div>
      </div>
    </>
  );
}
