// Creating and editing a key. A save succeeds only over the version that the reader has seen.

import { useState } from "preact/hooks";
import { type Stored, missing, replace } from "./api";
import { type Bytes, fromArray, fromHex, fromText, plainText, shown, toHex, typed } from "./bytes";
import { formattedJson, languageOf, syntaxProblem } from "./documents";
import { Dialog, Field, type Fields, Problem } from "./parts";
import { keysLink, useGuard } from "./route";
import { Diff, comparable } from "./value";

const FILE_BYTES_MAX = 16 << 20;

interface Draft {
  text: string;
  isHex: boolean;
}

function draftOf(value: Bytes, isHex = false): Draft {
  const text = isHex ? undefined : plainText(value);
  return { text: text ?? toHex(value), isHex: text === undefined };
}

const valueOf = ({ text, isHex }: Draft) => (isHex ? fromHex(text) : fromText(text));

/** Without `stored` it makes a new key that begins with `prefix`. */
export function Editor(props: { stored?: Stored; prefix?: Bytes; close(): void }) {
  const [first] = useState(() => draftOf(props.stored?.value ?? ""));
  const [draft, setDraft] = useState(first);
  const [conflict, setConflict] = useState<{ theirs: Stored; mine: Bytes }>();
  const [error, setError] = useState<Error>();

  /** The address to which the reader wants to go, or "" for only closing the editor. */
  const [leaving, setLeaving] = useState<string>();
  const isChanged = draft.text !== first.text;
  const liftGuard = useGuard(isChanged ? setLeaving : undefined);
  const close = (hash = "") => {
    liftGuard();
    props.close();
    if (hash) location.assign(hash);
  };
  const [name, setName] = useState(props.stored?.key ?? "");
  const [isSaving, setSaving] = useState(false);
  /** Counts replacements of the text. Each gets a new field, because Undo would garble it. */
  const [replaced, setReplaced] = useState(0);
  const language = draft.isHex
    ? undefined
    : (languageOf(name, draft.text) ?? languageOf(name, first.text));
  const problem = language && syntaxProblem(language, draft.text);

  const save = async (fields: Fields) => {
    const key = props.stored?.key ?? typed(fields.key);
    const seen = conflict?.theirs.key === key ? conflict.theirs : (props.stored ?? missing(key));
    const mine = valueOf(draft);
    setSaving(true);
    const theirs = await replace(seen, mine).finally(() => setSaving(false));
    if (theirs) setConflict({ theirs, mine });
    else close(keysLink({ key }));
    return false;
  };
  const redraft = async (make: () => Promise<Draft>) => {
    setError(undefined);
    await make().then(setDraft, setError);
    setReplaced(replaced + 1);
  };
  const toggle = () =>
    redraft(async () => {
      const other = draftOf(valueOf(draft), !draft.isHex);
      if (other.isHex === draft.isHex)
        throw new Error("This value is not plain text, so it can only be edited as hex.");
      return other;
    });
  const upload = (file?: File) =>
    redraft(async () => {
      if (!file) return draft;
      if (file.size > FILE_BYTES_MAX)
        throw new Error("This file is too large. The console can load files of up to 16 MiB.");
      return draftOf(fromArray(new Uint8Array(await file.arrayBuffer())));
    });

  return (
    <Dialog
      title={props.stored ? `Edit ${shown(props.stored.key, 80)}` : "New key"}
      verb={conflict ? "Overwrite" : problem ? "Save anyway" : "Save"}
      act={save}
      close={() => (isChanged ? setLeaving("") : close())}
      isWide
    >
      {props.stored?.value?.startsWith("k8s") && (
        <p class="note">
          This is a Kubernetes object. Use kubectl to change it, because saving here bypasses the
          API server's validation.
        </p>
      )}
      {!props.stored && (
        <Field
          label="Key (use \xNN for arbitrary bytes)"
          name="key"
          value={shown(props.prefix ?? "")}
          changed={setName}
        />
      )}
      <label>
        {draft.isHex ? "Value in hexadecimal" : "Value"}
        <textarea
          key={replaced}
          readOnly={isSaving}
          rows={conflict ? 6 : 14}
          spellcheck={false}
          value={draft.text}
          onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
        />
      </label>
      <div class="row">
        <button type="button" onClick={toggle}>
          Edit as {draft.isHex ? "text" : "hex"}
        </button>
        {language === "JSON" && (
          <button
            type="button"
            disabled={!!problem}
            onClick={() => redraft(async () => ({ ...draft, text: formattedJson(draft.text) }))}
          >
            Format
          </button>
        )}
        <label class="row">
          Load from a file
          <input type="file" onChange={(event) => upload(event.currentTarget.files?.[0])} />
        </label>
      </div>
      <Problem error={error} />
      {problem && (
        <p class="note" role="status">
          This is not valid {language}: {problem}.
        </p>
      )}
      {leaving !== undefined && (
        <div class="note row" role="alert">
          <span class="grows">Your changes are not saved.</span>
          <button type="button" onClick={() => setLeaving(undefined)}>
            Keep editing
          </button>
          <button type="button" class="destructive" onClick={() => close(leaving)}>
            Discard
          </button>
        </div>
      )}
      {conflict && (
        <>
          <p class="note bad" role="alert">
            Not saved:{" "}
            {conflict.theirs.value === undefined
              ? "another client has deleted this key."
              : `another client wrote this key at revision ${conflict.theirs.modRevision}.`}{" "}
            Overwrite replaces the stored value (−) with yours (+).
          </p>
          <Diff
            label="Stored value and your value"
            before={comparable(conflict.theirs.value)}
            after={comparable(conflict.mine)}
          />
        </>
      )}
    </Dialog>
  );
}
