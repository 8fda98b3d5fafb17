import { useState } from "preact/hooks";
import { call, url, usePoll } from "../api";
import { TrafficCharts } from "../chart";
import { accepting, DeleteDialog, Dialog, Field, type Values } from "../dialog";
import { count, duration, moment, NONE, number, size } from "../format";
import { Action, Badge, Cautions, Check, Loaded, Missing, Pager, Table, Title } from "../parts";
import type { Done, Figures, Mirror, Page, Partition, Status, Topic, Traffic } from "../types";
import { TopicGroups } from "./groups";
import { Records } from "./records";
import { Settings } from "./settings";
import { TableOf } from "./tables";
import { Sync } from "./topics";
import { WriteDialog } from "./write";

const TABS = [
  ["", "Records", Records],
  ["partitions", "Partitions", Partitions],
  ["groups", "Consumers", TopicGroups],
  ["settings", "Settings", Settings],
] as const;

export function TopicPage({ name, tab, status }: { name: string; tab: string; status?: Status }) {
  const topic = usePoll<Topic & Figures<Traffic> & { mirror: Mirror | null }>(url`topics/${name}`);
  const [isWriting, setWriting] = useState(false);
  const [grown, setGrown] = useState<Topic>();
  // The topic as it was when the dialog opened. Another one may get its name meanwhile.
  const [doomed, setDoomed] = useState<Topic>();
  const [, , Tab] = TABS.find(([path]) => path === tab) ?? TABS[0];

  async function remove(id: string) {
    const done = await call<Done>("DELETE", url`topics/${name}?id=${id}`);
    location.hash = "#/topics";
    return done;
  }

  return (
    <>
      <Title text={name} above={["Topics", "#/topics"]}>
        {topic.data && (
          <>
            <Action kind="primary" onClick={() => setWriting(true)}>
              Write a record
            </Action>
            <Action onClick={() => setGrown(topic.data)}>Add partitions</Action>
            <Action onClick={() => setDoomed(topic.data)}>Delete topic</Action>
          </>
        )}
      </Title>
      <Loaded polled={topic}>
        {(data) => (
          <>
            <p class="row dim">
              <Sync topic={data} /> {count(data.partitions, "partition")} with {count(data.replicas, "replica")}
            </p>
            {data.mirror && <Mirrored by={data.mirror} />}
            {data.bucket && (
              <p class="row dim">
                <Badge tone="plain">tiered</Badge> {size(data.bucket.bytes)} in object storage, and {size(data.now?.bytes)} on the disks.
                {data.bucket.uploaded_ms !== null && ` Last upload: ${moment(data.bucket.uploaded_ms)}.`}
              </p>
            )}
            {status && <TableOf topic={name} status={status} />}
            <Missing nodes={data.not_answered} />
            <TrafficCharts of={data} />
            <nav class="tabs" aria-label="Topic">
              {TABS.map(([path, text]) => (
                <a href={url`#/topics/${name}/${path}`} aria-current={path === tab ? "page" : undefined}>
                  {text}
                </a>
              ))}
            </nav>
            <Tab key={data.id} name={name} />
          </>
        )}
      </Loaded>
      {isWriting && <WriteDialog name={name} onClose={() => setWriting(false)} />}
      {grown && (
        <GrowDialog
          topic={grown}
          onClose={() => {
            setGrown(undefined);
            topic.reload();
          }}
        />
      )}
      {doomed && (
        <DeleteDialog
          kind="topic"
          name={name}
          warning={`Its ${count(doomed.partitions, "partition")} with ${size(doomed.now?.bytes)} of records${doomed.bucket ? ` and ${size(doomed.bucket.bytes)} in object storage` : ""} go, and do not come back.`}
          submit={() => remove(doomed.id)}
          onClose={() => setDoomed(undefined)}
        />
      )}
    </>
  );
}

function GrowDialog({ topic: { topic, partitions }, onClose }: { topic: Topic; onClose: () => void }) {
  const all = (values: Values) => Number(values("partitions"));
  const send = (values: Values, query: string) => call<Done & { losses: string[] }>("PATCH", url`topics/${topic}` + query, { partitions: all(values) });
  return (
    <Dialog
      title={`Add partitions to ${topic}`}
      verb="Add"
      preview={{ ask: (values) => send(values, "?dry_run=true"), show: (it) => <Cautions lines={it.losses} /> }}
      isDangerous={(it) => it.losses.length > 0}
      submit={async (values, seen) => [`Topic ${topic} has ${count(all(values), "partition")} now.`, await send(values, accepting(!!seen?.losses.length))]}
      onClose={onClose}
    >
      <p>New records of a key may then go to another partition, and be read before its older ones. Partitions can not be removed again.</p>
      <Field name="Partitions in all" hint={`now ${number(partitions)}`}>
        <input name="partitions" type="number" min={partitions + 1} defaultValue={String(partitions + 1)} required />
      </Field>
    </Dialog>
  );
}

function Mirrored({ by }: { by: Mirror }) {
  const isBehind = by.lag_offsets != null && (by.state !== "copying" || by.lag_offsets > 0);
  return (
    <p class="row dim">
      <Badge tone={by.state === "copying" ? "plain" : "warn"}>{by.state}</Badge> Mirror {by.mirror} fills this topic, so it takes no records.
      {isBehind && ` It is ${count(by.lag_offsets ?? 0, "offset")} and ${duration(by.lag_seconds)} behind the source.`}
      {by.state === "held" && ` "chronik mirror status ${by.mirror}" says why.`}
    </p>
  );
}

function Partitions({ name }: { name: string }) {
  const [{ start, troubled }, setView] = useState({ start: 0, troubled: false });
  const partitions = usePoll<Page<Partition>>(url`topics/${name}/partitions?start=${start}&troubled=${troubled}`);
  const replica = (of: Partition, id: number) =>
    of.isr.includes(id) ? <Badge tone="plain">{id}</Badge> : <Badge tone="warn">{id} not in sync</Badge>;
  return (
    <div class="card">
      <Check name="Only those in trouble" onChange={(troubled) => setView({ start: 0, troubled })} />
      <Loaded polled={partitions}>
        {(data) => (
          <>
            <Table
              name="Partitions"
              rows={data.items}
              empty="Every partition has its leader and all its replicas."
              columns={[
                ["Partition", (it) => it.partition],
                ["Leader", (it) => it.leader ?? <Badge tone="bad">none</Badge>],
                ["Replicas", (it) => <span class="row tight">{it.replicas.map((id) => replica(it, id))}</span>],
                ["First offset", (it) => number(it.start), "number"],
                ["Next offset", (it) => number(it.end), "number"],
                ["Offsets", (it) => (it.start === null || it.end === null ? NONE : number(it.end - it.start)), "number"],
              ]}
            />
            <Pager start={start} total={data.total} go={(start) => setView({ start, troubled })} />
          </>
        )}
      </Loaded>
    </div>
  );
}
