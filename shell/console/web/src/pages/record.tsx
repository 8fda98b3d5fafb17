// Records as lines that open: key, headers, and the value as JSON, text or bytes.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { moment, number, size } from "../format";
import { CommandLine, Note } from "../parts";
import type { KafkaRecord, Named } from "../types";

const LINE_CHARACTERS = 240;
/** Deeper levels are not indented further: 16 KiB of brackets would take 64 MB. */
const MOST_LEVELS = 16;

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

function inline({ text, hex, whole }: Bytes, most = Infinity): ComponentChildren {
  const shown = text ?? (hex && `0x${hex}`);
  if (!shown) return <span class="dim">{text === "" ? "empty" : "null"}</span>;
  return shown.slice(0, most) + (whole || shown.length > most ? "\u2026" : "");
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
        <span class="key">{inline(bytesOf(record, "key"), LINE_CHARACTERS)}</span>
        <span>{inline(bytesOf(record, "value"), LINE_CHARACTERS)}</span>
      </summary>
      {isOpen && <Detail record={record} />}
    </details>
  );
}

function Detail({ record }: { record: KafkaRecord }) {
  const value = bytesOf(record, "value");
  const forms = value.text == null ? (value.hex ? ["Bytes"] : []) : [...(isJson(value.text) ? ["JSON"] : []), "Text", "Bytes"];
  const [form, setForm] = useState(forms[0]);
  const { topic, partition, offset } = record;
  return (
    <div class="detail">
      <dl>
        <dt>Time</dt>
        <dd>{record.timestamp}</dd>
        <dt>Key</dt>
        <dd>{inline(bytesOf(record, "key"))}</dd>
        {record.headers.map((it) => (
          <>
            <dt>Header {inline(bytesOf(it, "name"))}</dt>
            <dd>{inline(bytesOf(it, "value"))}</dd>
          </>
        ))}
      </dl>
      {record.headers_left_out && <p class="dim">and {number(record.headers_left_out)} more headers</p>}
      {value.whole && (
        <Note tone="plain">
          The value has {size(value.whole)}, and this is its beginning. To get all of it:
          <CommandLine text={`chronik consume -p ${partition} --offset ${offset} -n 1 -f value -- ${topic}`} />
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
            {form === "Bytes" ? dump(value) : form === "JSON" ? indented(value.text!) : value.text}
          </pre>
        </>
      )}
    </div>
  );
}

function isJson(text: string): boolean {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/** Works on the text, because parsing would round large numbers and drop repeated names. */
function indented(json: string): ComponentChildren {
  const tokens = json.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  let level = 0;
  const newLine = (change: number) => "\n" + "  ".repeat(Math.min((level += change), MOST_LEVELS));
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    if (token === ":") return ": ";
    return <span class={tokens[index + 1] === ":" ? "key" : token[0] === '"' ? "" : "literal"}>{token}</span>;
  });
}

function dump({ text, hex }: Bytes): string {
  const bytes = hex ? hex.match(/../g)!.map((it) => parseInt(it, 16)) : [...new TextEncoder().encode(text ?? "")];
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = bytes.slice(at, at + 16);
    const digits = line.map((it) => it.toString(16).padStart(2, "0")).join(" ");
    const letters = String.fromCharCode(...line.map((it) => (it >= 32 && it < 127 ? it : 46)));
    lines.push(`${at.toString(16).padStart(4, "0")}  ${digits.padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}
