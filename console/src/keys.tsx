// The page of keys: tree or search on the left, what is chosen on the right, at any moment.

import { useState } from "preact/hooks";
import { call } from "./api";
import { type Bytes, typed } from "./bytes";
import type { Status } from "./cluster";
import { FolderDetail, KeyDetail } from "./detail";
import { Editor } from "./editor";
import { type Int, int, time } from "./format";
import { momentOf } from "./moment";
import { Field, fieldsOf, useQuestion } from "./parts";
import { RecentChanges } from "./recent";
import { useRights } from "./rights";
import { type Place, go, keysLink } from "./route";
import { type Query, Search } from "./search";
import { Tree } from "./tree";

/** Outlives the page, so that the tree is as it was left. */
const openFolders = new Set<Bytes>();

/** Returns the revision, and the time if one was given. */
async function pointOf(text: string): Promise<Pick<Place, "rev" | "at">> {
  if (/^\d+(,\d{3})*$/.test(text)) return { rev: Number(text.replaceAll(",", "")), at: 0 };
  const request = momentOf(text);
  if (!request)
    throw new Error(
      `“${text}” is not a duration, a time or a revision. Use one of the formats above.`,
    );
  const found = await call<{ revision: Int; unix_ms?: Int }>("history/revision", request);
  return { rev: int(found.revision), at: int(found.unix_ms) };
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
      act: async ({ moment }) => go({ ...place, ...(await pointOf(moment.trim())) }),
    });
  return (
    <div class={`keys ${key ? "has-key" : ""}`}>
      {rev > 0 && (
        <p class="note past">
          You are viewing revision {rev}
          {!!place.at && `, which was the latest at ${time(place.at)}`}.{" "}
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
          <FolderDetail key={folder} of={folder} rev={rev} age={age} before={place.before} />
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
