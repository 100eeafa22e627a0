// Where the reader is, as the fragment of the address: #/keys?key=a/b&rev=42.
// Following a link shows something, and never changes anything.

import { useEffect, useState } from "preact/hooks";
import { type Bytes, percentDecoded, percentEncoded } from "./bytes";

export interface Place {
  key?: Bytes;
  folder?: Bytes;
  /** 0 is now. */
  rev?: number;
  /** The time for which `rev` was looked up, in milliseconds since 1970. */
  at?: number;
}

export function keysLink(place: Place): string {
  const given = Object.entries(place).filter(([, value]) => value);
  const query = given.map(([name, value]) => `${name}=${percentEncoded(String(value))}`);
  return `#/keys${query.length ? "?" : ""}${query.join("&")}`;
}

export const go = (place: Place) => location.assign(keysLink(place));

export function useRoute(): [page: string, Place] {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const changed = () => setHash(location.hash);
    changed();
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  const field = (name: string) => percentDecoded(hash.match(`[?&]${name}=([^&]*)`)?.[1] ?? "");
  const rev = Math.min(Math.max(0, parseInt(field("rev")) || 0), Number.MAX_SAFE_INTEGER);
  const at = Math.min(Math.max(0, parseInt(field("at")) || 0), Date.now() + 864e5);
  return [
    hash.match(/^#\/(\w+)/)?.[1] ?? (hash.includes("?") ? "keys" : "overview"),
    { key: field("key"), folder: field("folder"), rev, at },
  ];
}
