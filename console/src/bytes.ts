// Keys and values are bytes, and need not be text. Here they are strings with one character for each
// byte: those compare as the store compares, and can be the keys of a Map.

export type Bytes = string;

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function toArray(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

export function fromArray(array: Uint8Array): Bytes {
  let bytes = "";
  for (let at = 0; at < array.length; at += 8192) {
    bytes += Reflect.apply(String.fromCharCode, null, array.subarray(at, at + 8192));
  }
  return bytes;
}

export const fromText = (text: string): Bytes => fromArray(new TextEncoder().encode(text));

/** Undefined for what is not UTF-8. */
export function toText(bytes: Bytes): string | undefined {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return undefined;
  }
}

/** The same, for text that a person can read and that a text field gives back unchanged. */
export const plainText = (bytes: Bytes) =>
  /[\0-\x08\x0b-\x1f]/.test(bytes) ? undefined : toText(bytes);

const digits = (byte: string) => byte.charCodeAt(0).toString(16).padStart(2, "0");
const fromDigits = (pair: string) => String.fromCharCode(parseInt(pair, 16));
const escaped = (bytes: Bytes) => bytes.replace(/[^]/g, (byte) => `\\x${digits(byte)}`);

/** Characters that are invisible, or that reorder their neighbours. */
const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Text with nothing hidden in it but line breaks and tabs. */
export const visible = (text: string) =>
  text.replace(HIDDEN, (found) => ("\n\t".includes(found) ? found : escaped(fromText(found))));

/** A key on one line, with \xNN for bytes that are no visible text. `typed` undoes it. */
export function shown(key: Bytes, max = Infinity): string {
  const part = key.slice(0, max).replaceAll("\\", "\\\\");
  const text = part.replace(/[\x80-\xff]+/g, (run) => toText(run) ?? escaped(run));
  return text.replace(HIDDEN, (found) => escaped(fromText(found))) + (key.length > max ? "…" : "");
}

export const typed = (text: string): Bytes =>
  fromText(text).replace(/\\(?:x([0-9a-f]{2})|\\)/gi, (_, pair) =>
    pair ? fromDigits(pair) : "\\",
  );

const PAIRS = Array.from({ length: 256 }, (_, byte) => digits(String.fromCharCode(byte)));

function lines(bytes: Bytes, line: (pairs: string, part: Bytes, at: number) => string): string {
  const all = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = bytes.slice(at, at + 16);
    all.push(line(Array.from(part, (byte) => PAIRS[byte.charCodeAt(0)]).join(" "), part, at));
  }
  return all.join("\n");
}

export const toHex = (bytes: Bytes) => lines(bytes, (pairs) => pairs);

export const hexDump = (bytes: Bytes) =>
  lines(bytes, (pairs, part, at) => {
    const offset = at.toString(16).padStart(6, "0");
    return `${offset}  ${pairs.padEnd(47)}  ${part.replace(/[^ -~]/g, ".")}`;
  });

export function fromHex(text: string): Bytes {
  const all = text.replace(/\s+/g, "");
  if (all.length % 2 || /[^0-9a-f]/i.test(all)) {
    throw new Error("Write each byte as two hexadecimal digits, or edit the value as text.");
  }
  return all.replace(/../g, fromDigits);
}

/** For a link. */
export const percentEncoded = (bytes: Bytes) =>
  bytes.replace(/[^\w./-]/g, (byte) => `%${digits(byte)}`);

export const percentDecoded = (text: string): Bytes =>
  fromText(text).replace(/%([0-9a-f]{2})/gi, (_, pair) => fromDigits(pair));

/** The first key behind all that begin with a prefix; empty when there is none. */
export function prefixEnd(prefix: Bytes): Bytes {
  let last = prefix.length - 1;
  while (prefix[last] === "\xff") last--;
  return last < 0 ? "" : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}
