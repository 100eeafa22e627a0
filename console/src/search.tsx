// Searching: the member looks at a bounded number of keys for each request, and we ask on until
// there are enough results, or the reader stops us.

import { useEffect, useMemo, useState } from "preact/hooks";
import { type Child, page } from "./api";
import { type Bytes, shown } from "./bytes";
import { counted } from "./format";
import { Problem } from "./parts";
import { type Place, go } from "./route";
import { Rows } from "./rows";

export interface Query {
  prefix: Bytes;
  text: Bytes;
  inValues: boolean;
}

const RESULTS = 1000;

export function Search({ query, place }: { query: Query; place: Place }) {
  const [found, setFound] = useState({ children: [] as Child[], next: "", isDone: false });
  const [isRunning, setRunning] = useState(true);
  const [error, setError] = useState<Error>();
  useEffect(() => {
    if (!isRunning) return;
    const stop = new AbortController();
    const request = {
      prefix: btoa(query.prefix),
      text: btoa(query.text),
      in_values: query.inValues,
      revision: place.rev,
    };
    const run = async () => {
      let { children, next } = found;
      const enough = children.length + RESULTS;
      do {
        const more = await page(
          "search",
          { ...request, from: btoa(next), limit: enough - children.length },
          stop.signal,
        );
        [children, next] = [[...children, ...more.children], more.next];
        setFound({ children, next, isDone: !next });
      } while (next && children.length < enough);
    };
    setError(undefined);
    run()
      .catch((failure) => stop.signal.aborted || setError(failure))
      .finally(() => stop.signal.aborted || setRunning(false));
    return () => stop.abort();
  }, [isRunning]);
  const rows = useMemo(
    () => found.children.map((child) => ({ child, parent: "", depth: 0 })),
    [found],
  );
  return (
    <>
      <div class="row">
        <span role="status" class="dim grows">
          {counted(rows.length, "key")} found
          {!found.isDone && found.next && (
            <>
              , searched up to <span class="key">{shown(found.next.replace(/\0$/, ""), 40)}</span>
            </>
          )}
        </span>
        {!found.isDone && (
          <button onClick={() => setRunning(!isRunning)}>{isRunning ? "Stop" : "Continue"}</button>
        )}
      </div>
      <Problem error={error} />
      {rows.length > 0 && (
        <Rows
          label="Results"
          rows={rows}
          isChosen={({ key }) => key === place.key}
          choose={({ key }) => go({ key, rev: place.rev })}
        />
      )}
    </>
  );
}
