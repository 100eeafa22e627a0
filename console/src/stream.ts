// Reads a streaming call of the JSON gateway, which sends one message per line.

import { Refusal, post } from "./api";

/** Yields each message with its length on the wire. Leaving the loop cancels the call. */
export async function* stream<T>(
  path: string,
  requests: object[],
  signal: AbortSignal,
): AsyncGenerator<[message: T, length: number]> {
  const done = new AbortController();
  try {
    const body = requests.map((it) => JSON.stringify(it)).join("");
    const response = await post(path, body, AbortSignal.any([signal, done.signal]));
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
      const lines = piece.value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop()!;
      for (const line of lines) {
        const { result, error } = JSON.parse(line);
        if (error) throw new Refusal(error.code, error.message);
        yield [result, line.length];
      }
    }
  } finally {
    done.abort();
  }
}
