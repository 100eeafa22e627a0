// Staying current: one watch for the whole page, and loading that follows it.

import { useEffect, useRef, useState } from "preact/hooks";
import { post, span } from "./api";
import type { Span } from "./rights";

/** However busy the store is, the page is read anew no more often than this. */
const REFRESH_MS = 400;
const RETRY_MS = 2000;

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * A number that grows when one of these keys has changed, and whether the watch stands.
 *
 * The watch ends at its first event, and the next begins at the present; the revision that it begins
 * at tells whether something was missed. So values do not stream into the page.
 */
export function useChanges(spans: Span[]): [changes: number, isLive: boolean] {
  const [changes, setChanges] = useState(0);
  const [isLive, setLive] = useState(true);
  const requests = spans.map((it) => JSON.stringify({ create_request: span(...it) })).join("");
  useEffect(() => {
    let isOver = !requests;
    let watch = new AbortController();
    let seen = "";
    const untilChanged = async () => {
      const response = await post("watch", requests, watch.signal);
      const pieces = response.body!.pipeThrough(new TextDecoderStream()).getReader();
      for (let text = ""; !text.includes('"events"');) {
        const piece = await pieces.read();
        const lines = (text + (piece.value ?? "")).split("\n");
        if (piece.done || lines.some((line) => /"(error|canceled)":/.test(line))) throw new Error();
        text = lines.pop()!;
        for (const line of lines) {
          if (line.includes('"events"')) return;
          const { revision } = JSON.parse(line).result.header;
          setLive(true);
          if (revision !== seen) return void (seen = revision);
        }
      }
    };
    void (async () => {
      for (; !isOver; await pause(REFRESH_MS)) {
        // A browser has six connections for all its tabs.
        if (document.hidden) continue;
        watch = new AbortController();
        try {
          await untilChanged();
          setChanges((before) => before + 1);
        } catch {
          if (watch.signal.aborted) continue;
          seen = "";
          setLive(false);
          await pause(RETRY_MS);
        } finally {
          watch.abort();
        }
      }
    })();
    const leave = () => watch.abort();
    document.addEventListener("visibilitychange", leave);
    return () => {
      isOver = true;
      leave();
      document.removeEventListener("visibilitychange", leave);
    };
  }, [requests]);
  return [changes, isLive];
}

/** A number that grows at intervals. */
export function useTicks(ms: number): number {
  const [ticks, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || setTicks((before) => before + 1), ms);
    return () => clearInterval(timer);
  }, [ms]);
  return ticks;
}

export interface Loaded<T> {
  value?: T;
  error?: Error;
  reload(): void;
}

/**
 * Loads something, and again whenever `age` has changed and the last load has ended. Meanwhile the
 * old value stays, unless `subject` is another.
 */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  subject: unknown[] = [],
  age = 0,
): Loaded<T> {
  const [result, setResult] = useState<{ of?: unknown[]; value?: T; error?: Error }>({});
  const again = useRef(() => {});
  useEffect(() => again.current(), [age]);
  useEffect(() => {
    const loading = new AbortController();
    let [isBusy, isDue, value] = [false, false, undefined as T | undefined];
    again.current = async () => {
      isDue = true;
      if (isBusy) return;
      for (isBusy = true; isDue && !loading.signal.aborted;) {
        isDue = false;
        const error = await load(loading.signal).then(
          (loaded) => void (value = loaded),
          (failure: Error) => failure,
        );
        if (!loading.signal.aborted) setResult({ of: subject, value, error });
      }
      isBusy = false;
    };
    again.current();
    return () => loading.abort();
  }, subject);
  const isCurrent = result.of?.every((part, at) => part === subject[at]);
  return { ...(isCurrent && result), reload: () => again.current() };
}
