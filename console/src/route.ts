// Where the reader is, as the fragment of the address: #/keys?key=a/b&rev=42.
// Following a link shows something, and never changes anything.

import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { type Bytes, percentDecoded, percentEncoded } from "./bytes";

export interface Place {
  key?: Bytes;
  folder?: Bytes;
  /** 0 is now. */
  rev?: number;
  /** The time for which `rev` was looked up, in milliseconds since 1970. */
  at?: number;
  /** The last revision at which a prefix that was just deleted had its keys. */
  before?: number;
}

export function keysLink(place: Place): string {
  const given = Object.entries(place).filter(([, value]) => value);
  const query = given.map(([name, value]) => `${name}=${percentEncoded(String(value))}`);
  return `#/keys${query.length ? "?" : ""}${query.join("&")}`;
}

export const go = (place: Place) => location.assign(keysLink(place));

/** Set while there is a draft. It gets the address to which the reader wanted to go. */
let guard: ((hash: string) => void) | undefined;

/** While `ask` is given, leaving the page calls it instead. Returns a function that lifts that. */
export function useGuard(ask?: (hash: string) => void): () => void {
  const lift = () => void (guard = undefined);
  useLayoutEffect(() => ((guard = ask), lift));
  return lift;
}

addEventListener("beforeunload", (event) => guard && event.preventDefault());
addEventListener("hashchange", (event) => {
  if (!guard) return;
  guard(location.hash);
  history.pushState(null, "", event.oldURL);
  event.stopImmediatePropagation();
});

export function useRoute(): [page: string, Place] {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const changed = () => setHash(location.hash);
    changed();
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  const field = (name: string) => percentDecoded(hash.match(`[?&]${name}=([^&]*)`)?.[1] ?? "");
  const [rev, before] = ["rev", "before"].map((name) =>
    Math.min(Math.max(0, parseInt(field(name)) || 0), Number.MAX_SAFE_INTEGER),
  );
  const at = Math.min(Math.max(0, parseInt(field("at")) || 0), Date.now() + 864e5);
  return [
    hash.match(/^#\/(\w+)/)?.[1] ?? (hash.includes("?") ? "keys" : "overview"),
    { key: field("key"), folder: field("folder"), rev, at, before },
  ];
}
