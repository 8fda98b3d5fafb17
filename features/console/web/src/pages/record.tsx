// Records as lines that open: key, headers, and the value decoded, or as JSON, text or bytes.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { url, useRare } from "../api";
import { language, moment, number, size, visible, visibleLines } from "../format";
import { indented, isJson } from "../json";
import { CommandLine, Note } from "../parts";
import type { KafkaRecord, Named, SchemaName, VersionName } from "../types";
import { RecordActions } from "./resend";
import { VersionLink } from "./subject";

const LINE_CHARACTERS = 240;
/** Numbers and other binary data may be valid UTF-8. Text has none of these: they are the controls but spacing and a terminal's escape. */
const BINARY = /[\0-\x08\x0e-\x1a\x1c-\x1f]/;

interface Bytes {
  text?: string | null;
  hex?: string | null;
  /** The whole size, if this is only the beginning. */
  whole?: number;
}

function bytesOf<N extends string>(owner: Named<N>, name: N): Bytes {
  const fields = owner as Record<string, never>;
  return { text: fields[name], hex: fields[`${name}_hex`], whole: fields[`${name}_bytes`] };
}

/** Decoded, if it could be. */
function best(record: KafkaRecord, part: "key" | "value"): Bytes {
  const text = record[`${part}_json`];
  const raw = bytesOf(record, part);
  if (text) return { text };
  // Its framing is no text, even where it is UTF-8.
  return record[`${part}_error`] ? { ...raw, text: null, hex: hexOf(raw) } : raw;
}

/** A few controls in a text may be its separators, as in FIX. And hex would hide the words between many. */
const isBinary = ({ text, hex }: Bytes) => !!hex || (!!text && !/[ -~]{5}/.test(text) && 4 * (text.split(BINARY).length - 1) >= text.length);

function inline(bytes: Bytes, most = Infinity): ComponentChildren {
  const { text, whole } = bytes;
  const shown = isBinary(bytes) ? `0x${hexOf(bytes)}` : text;
  if (!shown) return <span class="dim">{text === "" ? "empty" : "null"}</span>;
  return visible(shown.slice(0, most)) + (whole || shown.length > most ? "\u2026" : "");
}

export const RecordList = ({ records, onOpen }: { records: KafkaRecord[]; onOpen?: () => void }) =>
  records.length === 0 ? null : (
    <div class="records">
      <div class="line dim" aria-hidden="true">
        <span>Time</span>
        <span>Partition:offset</span>
        <span>Key</span>
        <span>Value</span>
      </div>
      {records.map((it) => (
        <Line key={`${it.partition}:${it.offset}`} record={it} onOpen={onOpen} />
      ))}
    </div>
  );

function Line({ record, onOpen }: { record: KafkaRecord; onOpen?: () => void }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <details
      onToggle={({ currentTarget: { open } }) => {
        setOpen(open);
        if (open) onOpen?.();
      }}
    >
      <summary class="line mono">
        <span class="dim">{moment(record.timestamp)}</span>
        <span>
          {record.partition}:{record.offset}
        </span>
        <span class="key">{inline(best(record, "key"), LINE_CHARACTERS)}</span>
        <span>{inline(best(record, "value"), LINE_CHARACTERS)}</span>
      </summary>
      {isOpen && <Detail record={record} />}
    </details>
  );
}

function Detail({ record }: { record: KafkaRecord }) {
  const value = bytesOf(record, "value");
  const raw = value.text == null ? (value.hex ? ["Bytes"] : []) : [...(isJson(value.text) ? ["JSON"] : []), "Text", "Bytes"];
  const forms = record.value_json ? ["Decoded", "Bytes"] : record.value_error ? ["Bytes"] : raw;
  const [form, setForm] = useState(isBinary(best(record, "value")) ? "Bytes" : forms[0]);
  const key = bytesOf(record, "key");
  const { topic, partition, offset } = record;
  return (
    <div class="detail">
      <RecordActions record={record} />
      <dl>
        <dt>Time</dt>
        <dd>{record.timestamp}</dd>
        <dt>Key</dt>
        <dd>{inline(best(record, "key"))}</dd>
        {record.key_schema && <SchemaRow name="Key schema" schema={record.key_schema} subject={`${topic}-key`} />}
        {record.value_schema && <SchemaRow name="Value schema" schema={record.value_schema} subject={`${topic}-value`} />}
        {record.headers.map((it) => (
          <>
            <dt>Header {inline(bytesOf(it, "name"))}</dt>
            <dd>{inline(bytesOf(it, "value"))}</dd>
          </>
        ))}
        {(key.text || key.hex) && !isBinary(best(record, "key")) && (
          <>
            <dt>Key as bytes</dt>
            <dd>{inline({ hex: hexOf(key), whole: key.whole })}</dd>
          </>
        )}
      </dl>
      {record.headers_left_out && <p class="dim">and {number(record.headers_left_out)} more headers</p>}
      {record.key_error && <Note tone="warn">The key stays bytes: {record.key_error}.</Note>}
      {record.value_error && <Note tone="warn">The value stays bytes: {record.value_error}.</Note>}
      {value.whole && form !== "Decoded" && (
        <Note tone="plain">
          The value has {size(value.whole)}, and this is its beginning. To get all of it, download the record, or run:
          <CommandLine text={`chronik consume -p ${partition} --offset ${offset} -n 1 -f value ${record.value_schema ? "--decode " : ""}-- ${topic}`} />
        </Note>
      )}
      {!form && <p class="dim">The value is null. In a compacted topic that deletes the key.</p>}
      {form && (
        <>
          <div class="modes" role="group" aria-label="Form of the value">
            {forms.map((it) => (
              <button aria-pressed={it === form} onClick={() => setForm(it)}>
                {it}
              </button>
            ))}
          </div>
          <pre tabIndex={0} role="group" aria-label="Value" class={form === "Bytes" ? "dump" : ""}>
            {form === "Bytes" ? dump(value) : form === "Text" ? visibleLines(value.text!) : indented(record.value_json ?? value.text!)}
          </pre>
        </>
      )}
    </div>
  );
}

/** It links to the version of `subject` that has the schema, or else to that of another. */
function SchemaRow({ name, schema, subject }: { name: string; schema: SchemaName; subject: string }) {
  const id = schema.id ?? schema.guid!;
  const found = useRare<{ items: VersionName[] }>(schema.type && url`schemas/${id}?subject=${subject}`).data?.items;
  const version = found?.find((it) => it.subject === subject) ?? found?.[0];
  const words = [schema.type && language(schema.type), schema.name, `${schema.guid ? "guid" : "id"} ${id}`];
  return (
    <>
      <dt>{name}</dt>
      <dd>
        {words.filter(Boolean).join(" \u00b7 ")}
        {version && " \u00b7 "}
        {version && <VersionLink to={version} />}
      </dd>
    </>
  );
}

const numbers = ({ text, hex }: Bytes) => (hex ? hex.match(/../g)!.map((it) => parseInt(it, 16)) : [...new TextEncoder().encode(text ?? "")]);

const digits = (byte: number) => byte.toString(16).padStart(2, "0");

const hexOf = (bytes: Bytes) => bytes.hex ?? numbers(bytes).map(digits).join("");

function dump(value: Bytes): string {
  const bytes = numbers(value);
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = bytes.slice(at, at + 16);
    const letters = String.fromCharCode(...line.map((it) => (it >= 32 && it < 127 ? it : 46)));
    lines.push(`${at.toString(16).padStart(4, "0")}  ${line.map(digits).join(" ").padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}
