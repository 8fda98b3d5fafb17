// What can be done with one record. The node reads it again for that: a list has only the beginning of a large one.

import { useContext, useState } from "preact/hooks";
import { call, url } from "../api";
import { Dialog, Field } from "../dialog";
import { sentence } from "../format";
import { Action, Check, Shell } from "../parts";
import type { Done, KafkaRecord, Written } from "../types";

const place = (record: KafkaRecord) => url`?partition=${record.partition}&offset=${record.offset}&timestamp=${record.timestamp}`;

export function RecordActions({ record }: { record: KafkaRecord }) {
  const { tell } = useContext(Shell);
  const [isResending, setResending] = useState(false);
  const file = `${record.topic}-${record.partition}-${record.offset}.json`;

  async function give(how: (line: string) => Promise<void> | void, words: string) {
    try {
      const { line, command } = await call<Done & { line: string }>("POST", url`topics/${record.topic}/record` + place(record), {});
      await how(`${line}\n`);
      tell(`${words} "chronik produce --format json" writes it again.`, command);
    } catch (error) {
      tell(sentence((error as Error).message));
    }
  }

  return (
    <div class="row" role="group" aria-label="Record">
      <button class="small" onClick={() => give(copy, "Copied the record as JSON.")}>
        Copy
      </button>
      <button class="small" onClick={() => give((line) => save(file, line), `Downloaded ${file}.`)}>
        Download
      </button>
      <Action kind="small" onClick={() => setResending(true)}>
        Resend
      </Action>
      {isResending && <ResendDialog record={record} onClose={() => setResending(false)} />}
    </div>
  );
}

function ResendDialog({ record, onClose }: { record: KafkaRecord; onClose: () => void }) {
  const [keepsPartition, setKeepsPartition] = useState(true);
  const [keepsTime, setKeepsTime] = useState(true);
  return (
    <Dialog
      title={`Resend record ${record.partition}:${record.offset} of ${record.topic}`}
      verb="Resend"
      onClose={onClose}
      submit={async (values) => {
        const body = { to: values("to").trim(), keep_partition: keepsPartition ? undefined : false, new_timestamp: !keepsTime };
        const done = await call<Written>("POST", url`topics/${record.topic}/record/resend` + place(record), body);
        return [`Written to partition ${done.partition} of ${done.topic} at offset ${done.base_offset}.`, done];
      }}
    >
      <p>The copy has the same key, value and headers. Every group that reads the topic gets it.</p>
      <Field name="To topic">
        <input name="to" defaultValue={record.topic} required autocomplete="off" spellcheck={false} />
      </Field>
      <Check name={`Keep partition ${record.partition}, if the topic has as many partitions`} isOn={keepsPartition} onChange={setKeepsPartition} />
      <Check name="Keep the timestamp, from which retention counts" isOn={keepsTime} onChange={setKeepsTime} />
    </Dialog>
  );
}

/** A page that has come over the network without TLS has no `navigator.clipboard`. */
async function copy(text: string) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    const fill = (event: ClipboardEvent) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    };
    addEventListener("copy", fill);
    const isCopied = document.execCommand("copy");
    removeEventListener("copy", fill);
    if (!isCopied) throw new Error("the browser does not let this page copy: use Download");
  }
}

function save(name: string, text: string) {
  const href = URL.createObjectURL(new Blob([text], { type: "application/json" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  // The browser reads it after the click has returned.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
