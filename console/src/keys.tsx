// The page of keys: tree or search on the left, what is chosen on the right, at any moment.

import { useState } from "preact/hooks";
import { call } from "./api";
import { type Bytes, typed } from "./bytes";
import type { Status } from "./cluster";
import { FolderDetail, KeyDetail } from "./detail";
import { Editor } from "./editor";
import { type Int, int } from "./format";
import { Field, fieldsOf, useQuestion } from "./parts";
import { RecentChanges } from "./recent";
import { useRights } from "./rights";
import { type Place, go, keysLink } from "./route";
import { type Query, Search } from "./search";
import { Tree } from "./tree";

const UNITS_MS: Record<string, number> = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5, w: 6048e5 };

/** Outlives the page, so that the tree is as it was left. */
const openFolders = new Set<Bytes>();

async function revisionOf(moment: string): Promise<number> {
  if (/^\d+$/.test(moment)) return Number(moment);
  let agoMs: number | undefined;
  const rest = moment.replace(/(\d*\.?\d+) ?(ms|[smhdw]) ?/g, (_, amount, unit) => {
    agoMs = (agoMs ?? 0) + Number(amount) * UNITS_MS[unit];
    return "";
  });
  const ago_ms = agoMs !== undefined && /^(ago)?$/.test(rest) ? Math.max(1, Math.ceil(agoMs)) : 0;
  const unix_ms = /^\d{4}-/.test(moment)
    ? Date.parse(
        moment
          .replace(" ", "T")
          .replace(/ ?UTC$/, "Z")
          .replace(" ", ""),
      )
    : NaN;
  if (!ago_ms && !(unix_ms > 0))
    throw new Error(
      `“${moment}” is not a duration, a time or a revision. Use one of the formats above.`,
    );
  const request = ago_ms ? { ago_ms } : { unix_ms };
  return int((await call<{ revision: Int }>("history/revision", request)).revision);
}

export function Keys(props: { place: Place; changes: number; status?: Status }) {
  const { place, changes, status } = props;
  const { key, folder, rev = 0 } = place;
  const { mayCreate } = useRights();
  const [search, setSearch] = useState<{ query?: Query; count: number }>({ count: 0 });
  const [isCreating, setCreating] = useState(false);
  const [ask, dialog] = useQuestion();
  const age = rev ? 0 : changes;

  const find = (event: Event) => {
    const { prefix, text, values } = fieldsOf(event);
    const query =
      prefix || text ? { prefix: typed(prefix), text: typed(text), inValues: !!values } : undefined;
    setSearch({ query, count: search.count + 1 });
  };
  const travel = () =>
    ask({
      title: "View keys at an earlier time",
      verb: "Show",
      children: (
        <Field
          label="How long ago (10m, 2h), a local time (2026-01-31 14:30), or a revision"
          name="moment"
        />
      ),
      act: async ({ moment }) => go({ ...place, rev: await revisionOf(moment.trim()) }),
    });
  return (
    <div class={`keys ${key ? "has-key" : ""}`}>
      {rev > 0 && (
        <p class="note past">
          You are viewing revision {rev}.{" "}
          <a href={keysLink({ key, folder })}>Return to the latest revision</a>
        </p>
      )}
      <section class="side" aria-label="All keys">
        <div class="row">
          <h1 class="grows">Keys</h1>
          <button aria-keyshortcuts="m" onClick={travel}>
            View earlier…
          </button>
          {mayCreate && !rev && (
            <button aria-keyshortcuts="n" onClick={() => setCreating(true)}>
              New key
            </button>
          )}
        </div>
        <form role="search" onSubmit={find} onReset={() => setSearch({ count: search.count })}>
          <input name="prefix" aria-label="Prefix" placeholder="Prefix" autocapitalize="none" />
          <input
            name="text"
            aria-label="Contains"
            placeholder="Contains"
            aria-keyshortcuts="/"
            autocapitalize="none"
          />
          <label class="row">
            <input name="values" type="checkbox" /> Search values too
          </label>
          <div class="actions">
            {search.query && <button type="reset">Clear</button>}
            <button>Search</button>
          </div>
        </form>
        {search.query ? (
          <Search key={`${search.count} ${rev}`} query={search.query} place={place} />
        ) : (
          <Tree place={place} age={age} open={openFolders} />
        )}
      </section>
      <section class={`detail ${key || folder ? "" : "is-idle"}`} aria-label="Details">
        {key ? (
          <KeyDetail key={key} of={key} rev={rev} age={age} />
        ) : folder ? (
          <FolderDetail key={folder} of={folder} rev={rev} age={age} />
        ) : (
          <>
            <p class="dim">
              Select a key to see its value and history. Press <kbd>?</kbd> for keyboard shortcuts.
            </p>
            {status && !rev && <RecentChanges status={status} />}
          </>
        )}
      </section>
      {isCreating && (
        <Editor
          prefix={folder || key?.slice(0, key.lastIndexOf("/") + 1)}
          close={() => setCreating(false)}
        />
      )}
      {dialog}
    </div>
  );
}
