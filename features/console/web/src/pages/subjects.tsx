// The list of subjects, and the dialogs that it shares with the page of one.

import { useState } from "preact/hooks";
import { listView } from "../address";
import { call, url, usePoll } from "../api";
import { Dialog, Field, type Values } from "../dialog";
import { LANGUAGES, language, visible } from "../format";
import { Action, Badge, Check, Filter, Lines, Loaded, Note, Pager, Table, Title } from "../parts";
import type { Checked, Done, Page, Rules, Schema, Version } from "../types";

const LEVELS: Record<string, string> = {
  BACKWARD: "A new version can read the records of the one before. Upgrade consumers first.",
  BACKWARD_TRANSITIVE: "A new version can read the records of all earlier ones. Upgrade consumers first.",
  FORWARD: "The version before can read the records of a new one. Upgrade producers first.",
  FORWARD_TRANSITIVE: "All earlier versions can read the records of a new one. Upgrade producers first.",
  FULL: "A new version and the one before can read each other's records.",
  FULL_TRANSITIVE: "A new version and all earlier ones can read each other's records.",
  NONE: "Nothing is checked.",
};

export function Subjects() {
  const [{ q, deleted, start }, change] = listView({ q: "", deleted: false });
  const [isRegistering, setRegistering] = useState(false);
  const subjects = usePoll<Page<Version> & Rules>(url`subjects?q=${q}&deleted=${deleted}&start=${start}`);
  return (
    <>
      <Title text="Schemas">
        <Filter name="Filter subjects" text={q} onChange={(q) => change({ q })} />
        <Check name="Deleted" isOn={deleted} onChange={(deleted) => change({ deleted })} />
        <Action kind="primary" onClick={() => setRegistering(true)}>
          Register a schema
        </Action>
      </Title>
      <Loaded polled={subjects}>
        {(data) => (
          <>
            <Compatibility rules={data} onChange={subjects.reload} />
            <div class="card">
              <Table
                name="Subjects"
                rows={data.items}
                empty={q ? "No subject has that in its name." : "There is no subject that you may see. Serializers register theirs when they first write."}
                columns={[
                  [
                    "Subject",
                    (it) => (
                      <>
                        <a href={url`#/schemas/${it.subject}`}>{visible(it.subject)}</a> {it.deleted && <Badge tone="warn">deleted</Badge>}
                      </>
                    ),
                    "name",
                  ],
                  ["Type", (it) => language(it.type), "time"],
                  ["Latest version", (it) => it.version, "number"],
                  ["Id", (it) => it.id, "number"],
                ]}
              />
              <Pager start={start} total={data.total} go={(start) => change({ start })} />
            </div>
          </>
        )}
      </Loaded>
      {isRegistering && <RegisterDialog onClose={() => setRegistering(false)} />}
    </>
  );
}

/** The level of a subject, or without one the default. */
export function Compatibility({ subject, rules, onChange }: { subject?: string; rules: Rules; onChange: () => void }) {
  const [chosen, choose] = useState<string>();
  const isInherited = !!subject && rules.source === "default";
  return (
    <div class="row">
      <span class="dim">{subject ? "Compatibility" : "Default compatibility"}</span>
      <Badge tone="plain">{rules.compatibility}</Badge>
      {isInherited && <span class="dim">by default</span>}
      <Action label="Change compatibility" kind="small" onClick={() => choose(isInherited ? "default" : rules.compatibility)}>
        Change
      </Action>
      {rules.mode && rules.mode !== "READWRITE" && <Badge tone="warn">mode {rules.mode}</Badge>}
      {chosen && (
        <Dialog
          title={subject ? `Compatibility of ${subject}` : "Default compatibility"}
          verb="Apply"
          submit={async () => {
            const done = await call<Done & Rules>("PATCH", subject ? url`subjects/${subject}/config` : "subjects", { compatibility: chosen });
            return [`The level is ${done.compatibility}.`, done];
          }}
          onClose={() => {
            choose(undefined);
            onChange();
          }}
        >
          <Field name="Level">
            <select value={chosen} onChange={(it) => choose(it.currentTarget.value)}>
              {subject && <option value="default">as the default</option>}
              {Object.keys(LEVELS).map((it) => (
                <option>{it}</option>
              ))}
            </select>
          </Field>
          <p class="dim">{LEVELS[chosen] ?? "The subject follows the default of all subjects."} Versions that exist are not checked again.</p>
        </Dialog>
      )}
    </div>
  );
}

/** Checks a schema, and registers it with a second click. It starts from the version `from`, if there is one. */
export function RegisterDialog({ from, onClose }: { from?: Schema; onClose: () => void }) {
  const [type, setType] = useState(from?.type ?? "AVRO");
  const subject = (values: Values) => from?.subject ?? values("subject").trim();
  const body = (values: Values) => ({
    schema: values("schema"),
    type: values("type"),
    references: values("references")
      .split(/\r?\n/)
      .map((it) => it.trim())
      .filter(Boolean),
  });
  return (
    <Dialog
      title={from ? `New version of ${from.subject}` : "Register a schema"}
      verb="Register"
      isWide
      preview={{
        verb: "Check",
        ask: (values) => call<Checked>("POST", url`subjects/${subject(values)}/check`, body(values)),
        refuses: (it) => !it.compatible,
        show: showCheck,
      }}
      isDangerous={(it) => it.warnings.length > 0}
      submit={async (values) => {
        const done = await call<Done & Version & { result: string }>("POST", url`subjects/${subject(values)}/versions`, body(values));
        location.hash = url`#/schemas/${done.subject}/${done.version}`;
        const named = `version ${done.version} of ${done.subject}`;
        return [done.result === "created" ? `Registered ${named}.` : `The schema is ${named} already.`, done];
      }}
      onClose={onClose}
    >
      <div class="row even">
        {!from && (
          <Field name="Subject">
            <input name="subject" required autocomplete="off" spellcheck={false} placeholder="orders-value" />
          </Field>
        )}
        <Field name="Type">
          <select name="type" value={type} onChange={(it) => setType(it.currentTarget.value)}>
            {Object.entries(LANGUAGES).map(([it, name]) => (
              <option value={it}>
                {name}
              </option>
            ))}
          </select>
        </Field>
      </div>
      <Field name="Schema">
        <textarea name="schema" rows={13} required spellcheck={false} defaultValue={from && (from.type === "PROTOBUF" ? from.schema : from.lines.join("\n"))} />
      </Field>
      <Field name="References" hint="name=subject:version, one a line">
        <textarea name="references" rows={2} spellcheck={false} defaultValue={from?.references.map((it) => `${it.name}=${it.subject}:${it.version}`).join("\n")} />
      </Field>
    </Dialog>
  );
}

const showCheck = ({ compatible, latest, reasons, warnings }: Checked) => (
  <>
    <Note tone={compatible ? "good" : "bad"}>
      <strong>{!compatible ? "The schema can not be the next version." : latest ? `The schema can follow version ${latest}.` : "The schema can be the first version."}</strong>
      <Lines lines={reasons} />
    </Note>
    <Warnings lines={warnings} />
  </>
);

export const Warnings = ({ lines }: { lines: string[] }) =>
  lines.length === 0 ? null : (
    <Note tone="warn">
      <strong>Old values get another meaning.</strong>
      <Lines lines={lines} />
    </Note>
  );
