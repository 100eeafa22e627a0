// The keys as a tree. Only what is in sight is loaded, and only that is kept current.

import { useEffect, useMemo, useState } from "preact/hooks";
import { type Child, page } from "./api";
import type { Bytes } from "./bytes";
import { Problem } from "./parts";
import { type Place, go, keysLink } from "./route";
import { type Row, Rows } from "./rows";

const PAGE_ROWS = 200;
/** A link opens the folders above its key, but not 10,000 of them. */
const REVEALED_MAX = 24;

/** The children of a folder from one key on, up to the next piece. */
interface Piece {
  from: Bytes;
  children?: Child[];
  /** At which change of the store it was last asked for. */
  age?: number;
  isLoading?: boolean;
  /** It starts at a linked key. The keys before it are loaded only on request. */
  isLinked?: boolean;
}

type TreeRow = Row & { piece: Piece };

export function Tree(props: { place: Place; age: number; open: Set<Bytes> }) {
  const { place, age, open } = props;
  const rev = place.rev ?? 0;
  const folders = useMemo(() => new Map<Bytes, Piece[]>(), [rev]);
  const [version, setVersion] = useState(0);
  const [error, setError] = useState<Error>();
  const changed = () => setVersion((before) => before + 1);

  const linked = place.key || place.folder || "";
  /** The folders above the linked key, and then that key. */
  const path = useMemo(() => {
    const parts = (place.key || linked.slice(0, -1)).split("/", REVEALED_MAX);
    return [...parts.slice(1).map((_, at) => `${parts.slice(0, at + 1).join("/")}/`), linked];
  }, [place.key, place.folder]);
  useEffect(() => {
    path.slice(0, -1).forEach((folder) => open.add(folder));
    changed();
  }, [path]);

  const rows = useMemo(() => {
    const rows: TreeRow[] = [];
    const add = (parent: Bytes, depth: number) => {
      if (!folders.has(parent)) folders.set(parent, [{ from: "" }]);
      for (const [at, piece] of folders.get(parent)!.entries()) {
        // Loading the rows above the linked key would push it out of sight.
        const isAbove = !!piece.from && piece.from < linked && !linked.startsWith(parent);
        const isGap = isAbove || folders.get(parent)![at + 1]?.isLinked;
        if (!piece.children) rows.push({ parent, depth, piece, isGap });
        for (const child of piece.children ?? []) {
          const isOpen = child.is_folder && open.has(child.key);
          rows.push({ child, parent, depth, isOpen, piece });
          if (isOpen) add(child.key, depth + 1);
        }
      }
    };
    add("", 0);
    return rows;
  }, [folders, version]);

  const load = async (folder: Bytes, piece: Piece) => {
    if (piece.isLoading || piece.age === age) return;
    Object.assign(piece, { age, isLoading: true });
    try {
      // A piece that is read again may have grown.
      const limit = Math.max(
        PAGE_ROWS,
        (piece.children?.length ?? 0) + (piece.children ? PAGE_ROWS / 4 : 0),
      );
      const { children, next } = await page("children", {
        prefix: btoa(folder),
        from: btoa(piece.from),
        limit,
        revision: rev,
      });
      const pieces = folders.get(folder) ?? [];
      const at = pieces.indexOf(piece);
      const end = pieces[at + 1]?.from;
      piece.children = children.filter((child) => !end || child.key < end);
      if (at >= 0 && next && (!end || next < end)) pieces.splice(at + 1, 0, { from: next });
      setError(undefined);
    } catch (failure) {
      setError(failure as Error);
    }
    piece.isLoading = false;
    changed();
  };
  const refresh = (inSight: TreeRow[]) => {
    const parents = new Set([
      "",
      ...inSight.map((row) => (row.isOpen ? row.child!.key : row.parent)),
    ]);
    // A piece without children has no row to be seen by.
    for (const parent of parents) {
      const pieces = folders.get(parent) ?? [];
      for (const piece of [pieces[0], pieces.at(-1)])
        if (piece?.children?.length === 0) void load(parent, piece);
    }
    for (const { parent, piece, isGap } of inSight) if (!isGap) void load(parent, piece);
  };
  useEffect(() => {
    if (!rows[0]?.child) refresh(rows);
  });
  // Loads the way to the linked key, without the siblings that come before it.
  useEffect(() => {
    for (const [at, from] of path.entries()) {
      const parent = path[at - 1] ?? "";
      const pieces = folders.get(parent) ?? [];
      const index = pieces.findLastIndex((piece) => piece.from <= from);
      const piece = pieces[index];
      if (!piece || piece.children) continue;
      if (!piece.from || piece.from === from) return void load(parent, piece);
      pieces.splice(index + 1, 0, { from, isLinked: true });
      return changed();
    }
  }, [path, rows]);

  if (error && !rows[0]?.child) return <Problem error={error} />;
  if (!rows.length) return <p class="dim">There are no keys that you can read.</p>;
  return (
    <>
      <Problem error={error} />
      <Rows
        label="Keys"
        rows={rows}
        inSight={refresh}
        revealed={linked}
        fill={({ parent, piece }) => load(parent, piece)}
        isChosen={(child) => child.key === (child.is_folder ? place.folder : place.key)}
        choose={({ key, is_folder }) =>
          is_folder ? location.replace(keysLink({ folder: key, rev })) : go({ key, rev })
        }
        setOpen={(folder, isOpen) => {
          open[isOpen ? "add" : "delete"](folder);
          changed();
        }}
      />
    </>
  );
}
