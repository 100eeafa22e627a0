// The only door to the member: its JSON gateway. Bytes travel as base64.

import { type Bytes, prefixEnd } from "./bytes";
import { type Int, int } from "./format";

const UNAUTHENTICATED = 16;
const TOKEN = "quorate-token";

export class Refusal extends Error {
  constructor(
    readonly code: number,
    message: string,
  ) {
    super(message.replace(/^(etcdserver|quorate): (mvcc: )?/, ""));
  }

  get needsLogin() {
    return this.code === UNAUTHENTICATED || this.message === "user name is empty";
  }
}

/** Not a cookie: no other page can have it sent, and it goes with the tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (value: string) => sessionStorage.setItem(TOKEN, value),
  forget: () => sessionStorage.removeItem(TOKEN),
};

export async function post(path: string, body: string, signal?: AbortSignal): Promise<Response> {
  const bearer = token.get();
  const headers = {
    "grpc-metadata-hasleader": String(path === "watch"),
    ...(bearer && { authorization: bearer }),
  };
  const response = await fetch(`v3/${path}`, { method: "POST", body, headers, signal }).catch(
    () => {
      throw new Error(
        "This member is not responding. If you were making a change, check whether it was applied.",
      );
    },
  );
  if (response.ok) return response;
  const said = await response.json();
  const { code, message } = said.message ? said : said.error;
  const refusal = new Refusal(code, message);
  // A request that was sent before the latest login says nothing about the new token.
  if (refusal.needsLogin && bearer === token.get()) dispatchEvent(new Event("loggedout"));
  throw refusal;
}

export async function call<T>(path: string, body: object = {}, signal?: AbortSignal): Promise<T> {
  return (await post(path, JSON.stringify(body), signal)).json();
}

/** Reads one of the console's own routes, which need no login. */
export async function get<T>(path: string, signal: AbortSignal): Promise<T> {
  const response = await fetch(path, { signal });
  if (!response.ok) throw new Refusal(0, (await response.json()).message);
  return response.json();
}

export const bytes = (base64?: string): Bytes => atob(base64 ?? "");

/** An empty end is none. */
export const span = (start: Bytes, end: Bytes) => ({
  key: btoa(start || "\0"),
  range_end: btoa(end || "\0"),
});

export const within = (prefix: Bytes) => span(prefix, prefixEnd(prefix));

export interface Child {
  key: Bytes;
  is_folder?: boolean;
  keys?: Int;
  bytes?: Int;
  is_partial?: boolean;
}

export interface Page {
  revision: number;
  children: Child[];
  next: Bytes;
}

export async function page(
  of: "children" | "search",
  request: object,
  signal?: AbortSignal,
): Promise<Page> {
  const answer = await call<Partial<Page>>(`inspect/${of}`, request, signal);
  const children = (answer.children ?? []).map((child) => ({ ...child, key: bytes(child.key) }));
  return { revision: int(answer.revision), children, next: bytes(answer.next) };
}

/** A key at one revision. One that does not exist has no value, and 0 for its numbers. */
export interface Stored {
  key: Bytes;
  value?: Bytes;
  modRevision: number;
  createRevision: number;
  version: number;
  lease?: string;
}

interface Range {
  kvs?: Partial<
    Record<"value" | "mod_revision" | "create_revision" | "version" | "lease", string>
  >[];
}

function stored(key: Bytes, { kvs: [kv] = [] }: Range): Stored {
  return {
    key,
    value: kv && bytes(kv.value),
    modRevision: int(kv?.mod_revision),
    createRevision: int(kv?.create_revision),
    version: int(kv?.version),
    lease: kv?.lease,
  };
}

export const read = async (key: Bytes, revision = 0, signal?: AbortSignal) =>
  stored(key, await call<Range>("kv/range", { key: btoa(key), revision }, signal));

export const missing = (key: Bytes) => stored(key, {});

export interface Rendered {
  json?: string;
  yaml?: string;
  kind?: string;
  problem?: string;
}

/** Revision 0 is the newest. */
export async function render(
  { key, value }: Stored,
  revision: number,
  signal?: AbortSignal,
): Promise<Rendered> {
  if (!/^(k8s[\0:]|\s*[[{])/.test(value ?? "")) return {};
  return call("inspect/render", { key: btoa(key), revision }, signal);
}

/**
 * Writes a value, or deletes the key, if that still is as `seen`; its lease stays. Otherwise changes
 * nothing, and returns what is there now. Every change of a single key comes through here.
 */
export async function replace(seen: Stored, value?: Bytes): Promise<Stored | undefined> {
  const key = btoa(seen.key);
  const change =
    value === undefined
      ? { request_delete_range: { key } }
      : { request_put: { key, value: btoa(value), ignore_lease: !!seen.lease } };
  const answer = await call<{ succeeded?: boolean; responses: { response_range: Range }[] }>(
    "kv/txn",
    {
      compare: [{ key, target: "MOD", mod_revision: seen.modRevision }],
      success: [change],
      failure: [{ request_range: { key } }],
    },
  );
  return answer.succeeded ? undefined : stored(seen.key, answer.responses[0].response_range);
}
