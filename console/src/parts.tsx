// What several pages are made of: tables, messages, dialogs.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Bytes, shown } from "./bytes";
import { keysLink } from "./route";

type Children = { children?: ComponentChildren };

const REMEDIES: [RegExp, string][] = [
  [/compacted/, "Choose a later time or revision."],
  [/future revision/, "The cluster has not reached that revision."],
  [
    /no leader|timed out|leader changed/,
    "If you were making a change, it may still have been applied. Check the Members page for unreachable members.",
  ],
  [/permission denied/, "Ask an administrator for a role with this permission."],
  [/too large|bytes of JSON/, "Use a smaller value, or raise --max-request-bytes."],
  [/space exceeded/, "Delete keys and compact, or raise the quota."],
];

export function Problem({ error }: { error?: Error }) {
  if (!error) return null;
  const said = error.message.replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, ". ");
  return (
    <p class="note bad" role="alert">
      {said}
      {REMEDIES.find(([pattern]) => pattern.test(error.message))?.[1]}
    </p>
  );
}

export const KeyLink = ({ of }: { of: Bytes }) => (
  <a class="key" href={keysLink({ key: of })}>
    {shown(of, 200)}
  </a>
);

export const Badge = ({ tone, children }: { tone: "good" | "bad" | "plain" } & Children) => (
  <span class={`badge ${tone}`}>{children}</span>
);

export function Table<Row>(props: {
  label: string;
  rows?: Row[];
  empty?: string;
  columns: Record<string, false | ((row: Row) => ComponentChildren)>;
}) {
  if (!props.rows) return null;
  if (!props.rows.length) return <p class="dim">{props.empty}</p>;
  const columns = Object.entries(props.columns).flatMap(([name, cell]) =>
    cell ? [{ name, cell }] : [],
  );
  return (
    <table aria-label={props.label}>
      <thead>
        <tr>
          {columns.map(({ name }) => (
            <th scope="col">{name}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {props.rows.map((row) => (
          <tr>
            {columns.map(({ name, cell }) => (
              <td data-name={name}>
                <div>{cell(row)}</div>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function Fact(props: { name: string; used?: number; of?: number | null } & Children) {
  return (
    <div>
      <dt>{props.name}</dt>
      <dd>
        {props.children}
        {!!props.of && (
          <meter
            aria-label={`${props.name} in use`}
            max={props.of}
            high={props.of * 0.8}
            optimum={0}
            value={props.used}
          />
        )}
      </dd>
    </div>
  );
}

export function Field(props: {
  label: string;
  name: string;
  type?: "password";
  value?: string;
  isOptional?: boolean;
  changed?(text: string): void;
}) {
  return (
    <label>
      {props.label}
      <input
        name={props.name}
        type={props.type as "password"}
        defaultValue={props.value}
        onInput={(event) => props.changed?.(event.currentTarget.value)}
        required={!props.isOptional}
        autocapitalize="none"
        spellcheck={false}
      />
    </label>
  );
}

export type Fields = Record<string, string>;

export function fieldsOf(event: Event): Fields {
  event.preventDefault();
  return Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Fields;
}

export interface Question extends Children {
  title: string;
  /** On the button that does it; without one there is nothing to do but read. */
  verb?: string;
  /** For a dangerous act: what must be typed first. */
  toType?: string;
  isWide?: boolean;
  /** False leaves it open. */
  act?(fields: Fields): Promise<unknown>;
}

/** Without `close` it cannot be dismissed. */
export function Dialog(props: Question & { close?(): void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [error, setError] = useState<Error>();
  const [isBusy, setBusy] = useState(false);
  const [typed, setTyped] = useState("");
  useLayoutEffect(() => {
    const [element, before] = [dialog.current!, document.activeElement as HTMLElement | null];
    element.showModal();
    element.querySelector<HTMLElement>("input, textarea, select, .actions button")?.focus();
    return () => {
      element.close();
      before?.focus();
    };
  }, []);
  const isConfirmed = typed === (props.toType ?? "");
  const submit = async (event: Event) => {
    const fields = fieldsOf(event);
    if (isBusy || !isConfirmed) return;
    setBusy(true);
    setError(undefined);
    try {
      if ((await props.act?.(fields)) !== false) props.close?.();
    } catch (failure) {
      setError(failure as Error);
    }
    setBusy(false);
  };
  const pressed = (event: KeyboardEvent) => {
    if (event.key === "Escape") {
      event.preventDefault();
      props.close?.();
    } else if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
      dialog.current!.querySelector("form")!.requestSubmit();
    }
  };
  // The Escape key closes a dialog, but `close` may decide to keep it.
  const closed = () => {
    props.close?.();
    setTimeout(() => dialog.current?.isConnected && dialog.current.showModal(), 50);
  };
  return (
    <dialog
      ref={dialog}
      aria-label={props.title}
      class={props.isWide ? "wide" : ""}
      onKeyDown={pressed}
      onCancel={(event) => event.preventDefault()}
      onClose={closed}
    >
      <form onSubmit={submit}>
        <h2>{props.title}</h2>
        {props.children}
        {props.toType && (
          <label>
            <span>
              Type <code>{props.toType}</code> to confirm
            </span>
            <input
              value={typed}
              onInput={(event) => setTyped(event.currentTarget.value)}
              autocomplete="off"
              autocapitalize="none"
            />
          </label>
        )}
        <Problem error={error} />
        <div class="actions">
          {props.close && (
            <button type="button" onClick={props.close}>
              {props.verb ? "Cancel" : "Close"}
            </button>
          )}
          {props.verb && (
            <button
              class={props.toType ? "danger" : "primary"}
              disabled={!isConfirmed}
              aria-busy={isBusy}
            >
              {props.verb}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

/** A way to ask, and the dialog while it is open. What it shows does not change under the reader. */
export function useQuestion(done?: () => void): [(question: Question) => void, ComponentChildren] {
  const [question, ask] = useState<Question>();
  const close = () => {
    ask(undefined);
    done?.();
  };
  return [ask, question && <Dialog {...question} close={close} />];
}
