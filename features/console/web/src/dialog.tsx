// Forms in modal dialogs. The browser keeps the focus inside, and Escape closes them.

import type { ComponentChildren } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Problem } from "./api";
import { sentence } from "./format";
import { Cautions, CommandLine, Note, Shell } from "./parts";
import type { Done, Forecast } from "./types";

/** The text of each field, by its name. */
export type Values = (name: string) => string;

interface Props<P> {
  title: string;
  /** The words on the button that makes the change. */
  verb: string;
  /** With this, the form only shows what would happen, and another button makes the change. Any input discards the preview. */
  preview?: {
    verb?: string;
    ask: (values: Values) => Promise<P>;
    show: (preview: P) => ComponentChildren;
    /** Whether it has found that the change can not be made. */
    refuses?: (preview: P) => boolean;
  };
  /** Makes the change, and returns a sentence about it with the answer. It gets the preview that the person has seen. */
  submit: (values: Values, preview?: P) => Promise<[string, Done]>;
  isDangerous?: boolean | ((preview: P) => boolean);
  isDisabled?: boolean;
  isWide?: boolean;
  onClose: () => void;
  children?: ComponentChildren;
}

export function Dialog<P extends Done>(props: Props<P>) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [shown, edits] = [useRef<HTMLDivElement>(null), useRef(0)];
  const [id, { tell }] = [useId(), useContext(Shell)];
  const [preview, setPreview] = useState<P>();
  const [problem, setProblem] = useState("");
  const [isBusy, setBusy] = useState(false);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  // Enter does nothing there, so a key that is pressed twice, or held, confirms nothing.
  useLayoutEffect(() => void (preview && shown.current?.focus()), [preview]);
  const isPreviewed = !!preview && !props.preview?.refuses?.(preview);

  async function submit(form: HTMLFormElement, previews: boolean) {
    if (isBusy || props.isDisabled) return;
    const data = new FormData(form);
    const values: Values = (name) => String(data.get(name) ?? "");
    const editsBefore = edits.current;
    const look = async () => {
      const answer = await props.preview?.ask(values);
      if (edits.current === editsBefore) setPreview(answer);
    };
    setBusy(true);
    setProblem("");
    try {
      if (previews) {
        await look();
      } else {
        const [text, done] = await props.submit(values, preview);
        tell(text, done.command, done.warnings);
        dialog.current?.close();
      }
    } catch (error) {
      const text = sentence((error as Error).message);
      // Who has closed the dialog meanwhile still has to hear of it.
      if (dialog.current?.open) setProblem(text);
      else tell(text);
      // The cluster may have changed since the preview.
      if (!previews && (error as Problem).status === 409) await look().catch(() => {});
    }
    setBusy(false);
  }

  const { isDangerous } = props;
  const warns = typeof isDangerous === "function" ? isPreviewed && isDangerous(preview) : isDangerous;
  const style = { class: warns ? "danger" : "primary", "aria-disabled": isBusy || props.isDisabled };
  return (
    <dialog ref={dialog} class={props.isWide ? "wide" : undefined} aria-labelledby={id} onClose={props.onClose}>
      <form
        onInput={() => {
          edits.current++;
          setPreview(undefined);
        }}
        onSubmit={(event) => {
          event.preventDefault();
          void submit(event.currentTarget, !!props.preview);
        }}
        // The second click of a double click is meant for the button that was there before.
        onClickCapture={(event) => {
          if (event.detail < 2 || !(event.target as Element).closest("button")) return;
          event.preventDefault();
          event.stopPropagation();
        }}
      >
        <h2 id={id}>{props.title}</h2>
        {props.children}
        <div ref={shown} tabIndex={-1} aria-live="polite" class="stack preview">
          {preview && props.preview?.show(preview)}
          {preview && <CommandLine text={preview.command} />}
        </div>
        {problem && <Note tone="bad">{problem}</Note>}
        <div class="row end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          {isPreviewed ? (
            <button key="confirm" type="button" {...style} onClick={(event) => void submit(event.currentTarget.form!, false)}>
              {props.verb}
            </button>
          ) : (
            <button key="submit" {...style}>
              {props.preview ? (props.preview.verb ?? "Preview") : props.verb}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

export const Field = (props: { name: string; hint?: string; children: ComponentChildren }) => (
  <label class="field">
    <span>
      {props.name} {props.hint && <span class="dim">{props.hint}</span>}
    </span>
    {props.children}
  </label>
);

/** One of some words. `field` is its name among the values. */
export const Choice = (props: { name: string; field: string; options: string[]; onChange?: (chosen: string) => void }) => (
  <Field name={props.name}>
    <select name={props.field} onChange={(it) => props.onChange?.(it.currentTarget.value)}>
      {props.options.map((it) => (
        <option key={it}>{it}</option>
      ))}
    </select>
  </Field>
);

/** Asks for the name of what is to be deleted. */
export function DeleteDialog(props: { kind: string; name: string; warning: string; submit: () => Promise<Done>; onClose: () => void; children?: ComponentChildren }) {
  const [typed, setTyped] = useState("");
  return (
    <Dialog
      title={`Delete ${props.kind} ${props.name}`}
      verb="Delete"
      isDangerous
      isDisabled={typed !== props.name}
      submit={async () => [`Deleted ${props.kind} ${props.name}.`, await props.submit()]}
      onClose={props.onClose}
    >
      <p>{props.warning}</p>
      {props.children}
      <Field name="Type its name">
        <input autocomplete="off" spellcheck={false} onInput={(it) => setTyped(it.currentTarget.value)} />
      </Field>
    </Dialog>
  );
}

/** What the dry run of a setting has found. */
export const showForecast = (forecast: Forecast) => (
  <>
    <Note tone={forecast.loses_records ? "warn" : "plain"}>
      {forecast.lines.map((line) => !forecast.warnings?.some((it) => line.endsWith(it)) && <p>{line}</p>)}
      {forecast.loses_records && <strong>Deleted records do not come back.</strong>}
    </Note>
    <Cautions lines={forecast.warnings} />
  </>
);

/** The query of a change. It accepts only losses that its preview has shown. */
export const accepting = (hasLosses?: boolean) => (hasLosses ? "?yes=true" : "");

export const isRisky = (forecast: Forecast) => forecast.loses_records || !!forecast.warnings?.length;

export const optionalNumber = (text: string) => (text === "" ? undefined : Number(text));

/** Lines of NAME=VALUE, in their order. */
export function pairs(text: string) {
  const lines = text.split(/\r?\n/).filter((line) => line.trim());
  const pair = (line: string) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Problem(400, `the line "${line}" is not of the form name=value`);
    return { name: line.slice(0, at).trim(), value: line.slice(at + 1) };
  };
  return lines.map(pair);
}

/** The same where a name has one value. */
export function assignments(text: string): Record<string, string> {
  const all = pairs(text);
  const twice = all.find((one, at) => all.findIndex((it) => it.name === one.name) < at);
  if (twice) throw new Problem(400, `there are two lines for ${twice.name}: keep one`);
  return Object.fromEntries(all.map((it) => [it.name, it.value]));
}
