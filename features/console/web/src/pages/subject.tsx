// One subject: its versions, the text and references of one, and how it differs from another.

import { useState } from "preact/hooks";
import { call, url, usePoll, useRare } from "../api";
import { DeleteDialog } from "../dialog";
import { count, language, number } from "../format";
import { indented, isJson } from "../json";
import { Action, Badge, Check, CommandLine, Lines, Loaded, Note, Table, Title } from "../parts";
import type { Difference, Done, Schema, Subject, VersionName } from "../types";
import { Compatibility, RegisterDialog, Warnings } from "./subjects";

/** A longer schema gets no colours, and a longer difference is cut. */
const MOST_LINES = 5000;
const SIGNS: Record<string, string> = { "+": "good", "-": "bad", ".": "dim" };

export const VersionLink = ({ to }: { to: VersionName }) => (
  <a href={url`#/schemas/${to.subject}/${to.version}`}>
    {to.subject}, version {to.version}
  </a>
);

export function SubjectPage({ name, version }: { name: string; version: string }) {
  const subject = usePoll<Subject>(url`subjects/${name}`);
  const [dialog, setDialog] = useState<"register" | { version?: number; isDeleted: boolean }>();
  const { versions = [], deleted = [] } = subject.data ?? {};
  const live = versions.filter((it) => !deleted.includes(it));
  const shown = Number(version) || (live.at(-1) ?? versions.at(-1));
  const schema = useRare<Schema>(shown ? url`subjects/${name}/versions/${shown}` : undefined);

  function close() {
    setDialog(undefined);
    subject.reload();
  }

  return (
    <>
      <Title text={name} above={["Schemas", "#/schemas"]}>
        {subject.data && (
          <>
            <Action kind="primary" onClick={() => setDialog("register")}>
              New version
            </Action>
            <Action onClick={() => setDialog({ isDeleted: live.length === 0 })}>Delete subject</Action>
          </>
        )}
      </Title>
      <Loaded polled={subject}>
        {(data) => (
          <>
            <Compatibility subject={name} rules={data} onChange={subject.reload} />
            <div class="subject">
              <nav class="card versions" aria-label="Versions">
                {[...versions].reverse().map((it) => (
                  <a href={url`#/schemas/${name}/${it}`} aria-current={it === shown ? "page" : undefined}>
                    Version {it} {deleted.includes(it) ? <Badge tone="warn">deleted</Badge> : it === live.at(-1) && <Badge tone="good">latest</Badge>}
                  </a>
                ))}
              </nav>
              <div class="card">
                <Loaded polled={schema}>
                  {(it) => (
                    <Version
                      key={it.version}
                      schema={it}
                      others={versions.filter((other) => other !== it.version)}
                      onDelete={() => setDialog({ version: it.version, isDeleted: deleted.includes(it.version) })}
                    />
                  )}
                </Loaded>
              </div>
            </div>
          </>
        )}
      </Loaded>
      {dialog === "register" ? schema.data && <RegisterDialog from={schema.data} onClose={close} /> : dialog && <Deletion name={name} {...dialog} isLast={versions.length === 1} onClose={close} />}
    </>
  );
}

function Version({ schema, others, onDelete }: { schema: Schema; others: number[]; onDelete: () => void }) {
  const [other, setOther] = useState<number>();
  const { subject, version, lines } = schema;
  const before = others.filter((it) => it < version).at(-1) ?? others[0];
  const text = lines.join("\n");
  return (
    <>
      <div class="title">
        <div>
          <h2>Version {version}</h2>
          <p class="dim">
            {language(schema.type)} {"\u00b7"} id {schema.id}
            {schema.guid && ` \u00b7 guid ${schema.guid}`}
          </p>
        </div>
        <Action onClick={onDelete}>Delete version</Action>
      </div>
      {before && (
        <div class="row">
          <div class="modes" role="group" aria-label="What is shown">
            <button aria-pressed={!other} onClick={() => setOther(undefined)}>
              Schema
            </button>
            <button aria-pressed={!!other} onClick={() => setOther(other ?? before)}>
              Difference
            </button>
          </div>
          {other && (
            <select aria-label="Compare with" value={other} onChange={(it) => setOther(Number(it.currentTarget.value))}>
              {others.map((it) => (
                <option value={it}>with version {it}</option>
              ))}
            </select>
          )}
        </div>
      )}
      {other ? (
        <Changes path={url`subjects/${subject}/diff?old=${Math.min(other, version)}&new=${Math.max(other, version)}`} />
      ) : (
        <>
          <pre tabIndex={0} role="group" aria-label="Schema" class="tall">
            {lines.length > 1 && lines.length <= MOST_LINES && isJson(text) ? indented(text) : text}
          </pre>
          {schema.references.length > 0 && (
            <Table
              name="References"
              rows={schema.references}
              columns={[
                ["Refers to", (it) => <VersionLink to={it} />, "name"],
                ["By the name", (it) => it.name, "name mono"],
              ]}
            />
          )}
          {schema.referenced_by.length > 0 && <Table name="Referenced by" rows={schema.referenced_by} columns={[["Referenced by", (it) => <VersionLink to={it} />, "name"]]} />}
          <CommandLine text={schema.command} />
        </>
      )}
    </>
  );
}

function Changes({ path }: { path: string }) {
  const reads = (name: string, reader: number, writer: number, reasons: string[]) => (
    <Note tone={reasons.length === 0 ? "good" : "warn"}>
      <strong>{name}:</strong> version {reader} {reasons.length === 0 ? "can" : "can not"} read the records of version {writer}.
      <Lines lines={reasons} />
    </Note>
  );
  return (
    <Loaded polled={useRare<Difference>(path)}>
      {(it) => (
        <>
          <pre tabIndex={0} role="group" aria-label="Difference" class="tall changes">
            <span class="dim">{`--- version ${it.old}\n+++ version ${it.new}\n`}</span>
            {it.lines.slice(0, MOST_LINES).map((line) => (
              <span class={SIGNS[line.charAt(0)]}>{line + "\n"}</span>
            ))}
          </pre>
          {it.lines.length > MOST_LINES && (
            <p class="dim">
              These are the first {number(MOST_LINES)} of {count(it.lines.length, "line")}. The command prints all.
            </p>
          )}
          <div class="stack">
            {reads("Backward", it.new, it.old, it.backward)}
            {reads("Forward", it.old, it.new, it.forward)}
            <Warnings lines={it.warnings} />
          </div>
          <CommandLine text={it.command} />
        </>
      )}
    </Loaded>
  );
}

/** What is soft-deleted can only be deleted for good. */
function Deletion({ name, version, isDeleted, isLast, onClose }: { name: string; version?: number; isDeleted: boolean; isLast: boolean; onClose: () => void }) {
  const [isPermanent, setPermanent] = useState(isDeleted);

  async function submit() {
    const done = await call<Done>("DELETE", url`subjects/${name}?permanent=${isPermanent}` + (version ? `&version=${version}` : ""));
    location.hash = version && !isLast ? url`#/schemas/${name}` : "#/schemas";
    return done;
  }

  return (
    <DeleteDialog
      kind={version ? `version ${version} of` : "subject"}
      name={name}
      warning={isPermanent ? "It goes for good. Records that were written with it can no longer be decoded." : "Producers no longer find it. Its records can still be decoded."}
      submit={submit}
      onClose={onClose}
    >
      {!isDeleted && <Check name="Delete it for good" onChange={setPermanent} />}
    </DeleteDialog>
  );
}
