// What has become of a key: each change, what it did, and the way back to it.

import { useEffect, useRef, useState } from "preact/hooks";
import { call, read, render, replace } from "./api";
import { type Bytes, shown } from "./bytes";
import { type Int, count, int, size, time } from "./format";
import { useLoad } from "./live";
import { Problem, Table, useQuestion } from "./parts";
import { useRights } from "./rights";
import { go, keysLink } from "./route";
import { Diff, comparable } from "./value";

interface Change {
  revision: Int;
  unix_ms: Int;
  author?: string;
  version?: Int;
  value_bytes?: Int;
}

const PAGE = 20;
const CHANGES_MAX = 10_000;

export const CHANGED =
  "Another client changed the data after this dialog opened, so your change was not applied. Cancel and try again.";

async function readable(key: Bytes, revision: number, signal?: AbortSignal) {
  const stored = await read(key, revision, signal);
  return { stored, text: comparable(stored.value, await render(stored, revision, signal)) };
}

export function History({ of: key, age }: { of: Bytes; age: number }) {
  const mayChange = useRights().mayChangeKey(key);
  const [limit, setLimit] = useState(PAGE);
  const [opened, open] = useState(0);
  const [error, setError] = useState<Error>();
  const [ask, dialog] = useQuestion();
  type Answer = { changes?: Change[]; compact_revision?: Int };
  const history = useLoad(
    (signal) => call<Answer>("history/changes", { key: btoa(key), limit }, signal),
    [key, limit],
    age,
  );
  const changes = history.value && (history.value.changes ?? []);
  const compacted = int(history.value?.compact_revision);
  // What was in force at the point of compaction can be read there, and no earlier.
  const readAt = (change: Change) => Math.max(int(change.revision), compacted);

  const restore = async (change: Change) => {
    const [now, then] = await Promise.all([readable(key, 0), readable(key, readAt(change))]);
    ask({
      title: `Restore revision ${change.revision} of ${shown(key, 80)}`,
      verb: "Restore",
      isWide: true,
      children: (
        <>
          <p>The old value is written as a new revision. The current value stays in the history.</p>
          <Diff label="What will change" before={now.text} after={then.text} />
        </>
      ),
      async act() {
        if (await replace(now.stored, then.stored.value)) throw new Error(CHANGED);
        go({ key });
      },
    });
  };
  const shownChange = changes?.find((change) => int(change.revision) === opened);
  return (
    <section aria-label="History">
      <h2>History</h2>
      <Problem error={history.error ?? error} />
      <Table
        label="Changes"
        rows={changes}
        empty="This key has no recorded changes."
        columns={{
          Revision: (it) => <a href={keysLink({ key, rev: readAt(it) })}>{it.revision}</a>,
          Time: (it) => time(it.unix_ms),
          Author: (it) => it.author,
          Change: (it) => ["deleted", "created"][int(it.version)] ?? "updated",
          "Value size": (it) => (it.version ? size(it.value_bytes) : ""),
          Actions: (it) => (
            <div class="row">
              {int(it.revision) > compacted && (
                <button
                  aria-pressed={it === shownChange}
                  onClick={() => open(it === shownChange ? 0 : int(it.revision))}
                >
                  Diff
                </button>
              )}
              {mayChange && it.version && it !== changes![0] && (
                <button onClick={() => restore(it).then(() => setError(undefined), setError)}>
                  Restore this revision
                </button>
              )}
            </div>
          ),
        }}
      />
      {shownChange && <Made of={key} change={shownChange} />}
      {changes?.length === limit && limit < CHANGES_MAX && (
        <button onClick={() => setLimit(Math.min(limit * 5, CHANGES_MAX))}>
          Show older changes
        </button>
      )}
      {compacted > 0 && (
        <p class="dim">
          Compacted at revision {count(compacted)}. Values that were replaced before then are no
          longer available.
        </p>
      )}
      {dialog}
    </section>
  );
}

function Made({ of: key, change }: { of: Bytes; change: Change }) {
  const revision = int(change.revision);
  const { value, error } = useLoad(
    (signal) => Promise.all([revision - 1, revision].map((it) => readable(key, it, signal))),
    [key, revision],
  );
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => void element.current?.scrollIntoView({ block: "nearest" }), [value]);
  return (
    <div ref={element}>
      <h3>Changes in revision {revision}</h3>
      <Problem error={error} />
      {value && <Diff label="Difference" before={value[0].text} after={value[1].text} />}
    </div>
  );
}
