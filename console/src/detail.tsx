// The right half of the page of keys: one key, or one folder.

import { useState } from "preact/hooks";
import { type Rendered, type Stored, call, page, read, render, replace, within } from "./api";
import { type Bytes, plainText, shown, toArray } from "./bytes";
import { Editor } from "./editor";
import { type Int, count, counted, int, leaseId, size } from "./format";
import { CHANGED, History } from "./history";
import { useLoad } from "./live";
import { Problem, Table, useQuestion } from "./parts";
import { useRights } from "./rights";
import { go, keysLink } from "./route";
import { Copy, saveFile } from "./save";
import { type Undeleted, undelete } from "./undelete";
import { Diff, Value, comparable } from "./value";

interface Props {
  of: Bytes;
  rev: number;
  age: number;
}

/** Up to so many keys, a deletion can make sure that none has changed since its preview. */
const GUARDED_MAX = 50_000;
const PREVIEWED = 8;
const LISTED = 50;

/** Without a value, so that it is cheap to ask after each change of the store. */
async function modRevision(key: Bytes, revision: number, signal: AbortSignal) {
  const request = { key: btoa(key), revision, keys_only: true };
  const { kvs } = await call<{ kvs?: { mod_revision: Int }[] }>("kv/range", request, signal);
  return int(kvs?.[0].mod_revision);
}

export function KeyDetail({ of: key, rev, age }: Props) {
  const mayChange = useRights().mayChangeKey(key) && !rev;
  const [edited, edit] = useState<Stored>();
  const [ask, dialog] = useQuestion();
  const changed = useLoad((signal) => modRevision(key, rev, signal), [key, rev], age);
  const { value: loaded, error } = useLoad(
    async (signal): Promise<[Stored, Rendered]> => {
      const stored = await read(key, rev, signal);
      return [stored, await render(stored, rev, signal)];
    },
    [key, rev],
    changed.error ? -1 : changed.value,
  );
  const [stored, rendered] = loaded ?? [];
  const remove = (seen: Stored) =>
    ask({
      title: `Delete ${shown(key, 80)}`,
      verb: "Delete",
      children: (
        <>
          <p>You can restore the key from its history until that history is compacted.</p>
          <Diff label="Value to delete" before={comparable(seen.value, rendered)} after="" />
        </>
      ),
      async act() {
        if (await replace(seen)) throw new Error(CHANGED);
      },
    });
  return (
    <>
      <a class="back" href={keysLink({ rev })}>
        ← All keys
      </a>
      <div class="title">
        <h1 class="key">{shown(key, 1000)}</h1>
        <Copy what="key" text={() => plainText(key) ?? shown(key)} />
      </div>
      <Problem error={error} />
      {stored && stored.value === undefined && (
        <p class="note">This key {rev ? "did not exist at this revision" : "does not exist"}.</p>
      )}
      {stored?.value !== undefined && (
        <>
          <p class="dim">
            Value size {size(stored.value.length)} · version {count(stored.version)} · written at{" "}
            <a
              href={keysLink({ key, rev: stored.modRevision })}
              title="Link to this key at this revision"
            >
              revision {stored.modRevision}
            </a>
            {stored.lease && (
              <>
                {" "}
                · expires with <a href="#/leases">lease {leaseId(stored.lease)}</a>
              </>
            )}
          </p>
          <div class="row">
            {mayChange && (
              <button class="primary" aria-keyshortcuts="e" onClick={() => edit(stored)}>
                Edit
              </button>
            )}
            <button onClick={() => download(stored)}>Download</button>
            {mayChange && (
              <button class="destructive" aria-keyshortcuts="d" onClick={() => remove(stored)}>
                Delete
              </button>
            )}
          </div>
          <Value value={stored.value} rendered={rendered!} />
        </>
      )}
      <History of={key} age={rev ? age : (changed.value ?? 0)} />
      {edited && <Editor stored={edited} close={() => edit(undefined)} />}
      {dialog}
    </>
  );
}

function download({ key, value }: Stored) {
  saveFile(key.slice(key.lastIndexOf("/") + 1) || "value", [toArray(value!)]);
}

export function FolderDetail({ of: folder, rev, age, before }: Props & { before?: number }) {
  const mayChange = useRights().mayChangeFolder(folder);
  const [undeleted, setUndeleted] = useState<Undeleted>();
  const [ask, dialog] = useQuestion();
  const [failure, setFailure] = useState<Error>();
  // Its own last byte as the delimiter makes the folder one child of what precedes that.
  const request = {
    prefix: btoa(folder.slice(0, -1)),
    delimiter: btoa(folder.slice(-1)),
    from: btoa(folder),
    limit: 1,
  };
  const { value, error } = useLoad(
    (signal) => page("children", { ...request, revision: rev }, signal),
    [folder, rev],
    age,
  );
  const totals = value?.children.find((child) => child.key === folder);
  const { value: listed } = useLoad(
    (signal) => page("search", { prefix: btoa(folder), limit: LISTED, revision: rev }, signal),
    [folder, rev],
    age,
  );
  const earlier = rev || before;

  const restore = (revision: number) =>
    ask({
      title: `Restore ${shown(folder, 80)}`,
      verb: "Restore",
      children: (
        <p>
          The keys that this prefix had at revision {revision} are written again. Keys that exist
          now keep their values. Keys that had a lease are not restored.
        </p>
      ),
      async act() {
        setUndeleted(await undelete(folder, revision));
        go({ folder });
      },
    });

  const remove = async () => {
    const first = await page("search", { prefix: btoa(folder), limit: PREVIEWED });
    const [{ keys } = { keys: 0 }] = (
      await page("children", { ...request, revision: first.revision })
    ).children;
    const isGuarded = int(keys) <= GUARDED_MAX;
    ask({
      title: `Delete ${counted(keys, "key")}`,
      verb: "Delete all",
      toType: shown(folder.slice(0, 40)),
      children: (
        <>
          <ul class="key">
            {first.children.map((child) => (
              <li>{shown(child.key, 200)}</li>
            ))}
            {int(keys) > PREVIEWED && <li>and {count(int(keys) - PREVIEWED)} more</li>}
          </ul>
          {!isGuarded && (
            <p class="note">
              Keys that are written under this prefix before you confirm will also be deleted.
            </p>
          )}
        </>
      ),
      async act() {
        const unchanged = {
          ...within(folder),
          target: "MOD",
          result: "LESS",
          mod_revision: first.revision + 1,
        };
        const request = {
          compare: isGuarded ? [unchanged] : [],
          success: [{ request_delete_range: within(folder) }],
        };
        type Answer = { succeeded?: boolean; header: { revision: Int } };
        const { succeeded, header } = await call<Answer>("kv/txn", request);
        if (!succeeded) throw new Error(CHANGED);
        setUndeleted(undefined);
        go({ folder, before: int(header.revision) - 1 });
      },
    });
  };
  return (
    <>
      <h2 class="key">{shown(folder, 1000)}</h2>
      <Problem error={error ?? failure} />
      {value && (
        <p class="dim">
          {totals?.is_partial && "At least "}
          {counted(totals?.keys, "key")}, {size(totals?.bytes)} on disk
        </p>
      )}
      {undeleted && (
        <p class="note" role="status">
          Restored {counted(undeleted.restored, "key")}. Skipped: {count(undeleted.existing)}{" "}
          existing, {count(undeleted.leased)} with a lease.
        </p>
      )}
      {mayChange && !!earlier && (
        <button class="primary" onClick={() => restore(earlier)}>
          Restore deleted keys
        </button>
      )}
      {mayChange && !earlier && value && !totals && (
        <p class="dim">To restore deleted keys, view this prefix at an earlier time.</p>
      )}
      {mayChange && !earlier && totals && (
        <button
          class="destructive"
          aria-keyshortcuts="d"
          onClick={() => remove().catch(setFailure)}
        >
          Delete prefix
        </button>
      )}
      <Table
        label="Keys with this prefix"
        rows={listed?.children.length ? listed.children : undefined}
        columns={{
          Key: ({ key }) => (
            <a class="key" href={keysLink({ key, rev })}>
              {shown(key.slice(folder.length), 200) || "(empty name)"}
            </a>
          ),
          "On disk": (child) => size(child.bytes),
        }}
      />
      {int(totals?.keys) > LISTED && (
        <p class="dim">
          These are the first {LISTED} keys. The tree and the search find the others.
        </p>
      )}
      {dialog}
    </>
  );
}
