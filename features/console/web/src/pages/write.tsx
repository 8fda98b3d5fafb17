// The dialog that writes a record, as text or with a schema of its topic.

import { useState } from "preact/hooks";
import { call, type Polled, url, useRare } from "../api";
import { Dialog, Field, optionalNumber, pairs } from "../dialog";
import { language } from "../format";
import type { Schema, Subject, Written } from "../types";

export function WriteDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const keys = useRare<Subject>(url`subjects/${name}-key`);
  const values = useRare<Subject>(url`subjects/${name}-value`);
  return (
    <Dialog
      title={`Write a record to ${name}`}
      verb="Write"
      isDisabled={[keys, values].some((it) => !it.data && !it.problem)}
      onClose={onClose}
      submit={async (form) => {
        const given = (field: string) => form(field) || undefined;
        const key = given("key");
        const done = await call<Written>("POST", url`topics/${name}/records`, {
          key,
          value: form("value"),
          headers: pairs(form("headers")),
          partition: optionalNumber(form("partition")),
          schema: given("value_schema"),
          message: given("value_message"),
          key_schema: key && given("key_schema"),
          key_message: key && given("key_message"),
        });
        return [`Written to partition ${done.partition} at offset ${done.base_offset}.`, done];
      }}
    >
      <div class="row even">
        <Field name="Key">
          <input name="key" autocomplete="off" spellcheck={false} placeholder="none" />
        </Field>
        <Field name="Partition">
          <input name="partition" type="number" min="0" placeholder="by key" />
        </Field>
      </div>
      <SchemaChoice topic={name} part="key" of={keys} />
      <Field name="Value">
        <textarea name="value" rows={6} spellcheck={false} />
      </Field>
      <SchemaChoice topic={name} part="value" of={values} />
      <Field name="Headers" hint="name=text, one a line">
        <textarea name="headers" rows={2} spellcheck={false} />
      </Field>
    </Dialog>
  );
}

/** It shows only if the part has a subject. Its latest version is chosen at first: text would break the consumers. */
function SchemaChoice({ topic, part, of: { data, problem } }: { topic: string; part: "key" | "value"; of: Polled<Subject> }) {
  const subject = `${topic}-${part}`;
  const live = data?.versions.filter((it) => !data.deleted.includes(it)).reverse() ?? [];
  const [picked, pick] = useState<string>();
  const chosen = picked ?? String(live[0] ?? "");
  const type = useRare<Schema>(chosen ? url`subjects/${subject}/versions/${chosen}` : undefined).data?.type;
  if (!data && problem && problem.status >= 500) return <p class="dim">The schema registry does not answer, so the {part} is written as text.</p>;
  if (live.length === 0) return null;
  return (
    <div class="row even bottom">
      <Field name={`Schema of the ${part}`} hint={chosen && type && language(type)}>
        <select name={`${part}_schema`} value={chosen} onChange={(it) => pick(it.currentTarget.value)}>
          {live.map((it) => (
            <option value={it}>version {it}, from JSON</option>
          ))}
          <option value="">none, as text</option>
        </select>
      </Field>
      {chosen && type === "PROTOBUF" && (
        <Field name="Message" hint={`of the ${part}`}>
          <input name={`${part}_message`} autocomplete="off" spellcheck={false} placeholder="the first" />
        </Field>
      )}
    </div>
  );
}
