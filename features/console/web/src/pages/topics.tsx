import { useState } from "preact/hooks";
import { listView } from "../address";
import { call, REFRESH_MS, SORTED_MS, url, usePoll } from "../api";
import { assignments, Dialog, Field, optionalNumber } from "../dialog";
import { number, rate, size, speed } from "../format";
import { Action, Badge, Check, Filter, Loaded, Missing, Pager, Table, Title } from "../parts";
import type { Done, Page, Topic } from "../types";

export function Sync({ topic }: { topic: Topic }) {
  if (topic.leaderless) return <Badge tone="bad">{number(topic.leaderless)} without a leader</Badge>;
  if (topic.under_replicated) return <Badge tone="warn">{number(topic.under_replicated)} under-replicated</Badge>;
  return <Badge tone="good">in sync</Badge>;
}

export function Topics() {
  const [{ q, internal, mirror, sort, reverse, start }, change] = listView({ q: "", internal: false, mirror: "", sort: "topic", reverse: false });
  const [isCreating, setCreating] = useState(false);
  const path = url`topics?q=${q}&internal=${internal}&sort=${sort}&reverse=${reverse}&start=${start}` + (mirror && url`&mirror=${mirror}`);
  const topics = usePoll<Page<Topic> & { not_answered: number[] }>(path, undefined, sort === "topic" ? REFRESH_MS : SORTED_MS);
  return (
    <>
      <Title text={mirror ? `Topics of mirror ${mirror}` : "Topics"} above={mirror ? ["Mirrors", "#/mirrors"] : undefined}>
        <Filter name="Filter topics" text={q} onChange={(q) => change({ q })} />
        <Check name="Internal" isOn={internal} onChange={(internal) => change({ internal })} />
        <Action kind="primary" onClick={() => setCreating(true)}>
          Create topic
        </Action>
      </Title>
      <Loaded polled={topics}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            <div class="card">
              <Table
                name="Topics"
                rows={data.items}
                order={{ sort, reverse }}
                onSort={change}
                empty={q ? "No topic has that in its name." : "There is no topic that you may see."}
                columns={[
                  ["Topic", (it) => <a href={url`#/topics/${it.topic}`}>{it.topic}</a>, "name", "topic"],
                  ["Size", (it) => size(it.now?.bytes), "number", "bytes"],
                  ["Records/s", (it) => rate(it.now?.records_in_per_s), "number", "records_in_per_s"],
                  ["In", (it) => speed(it.now?.bytes_in_per_s), "number", "bytes_in_per_s"],
                  ["Out", (it) => speed(it.now?.bytes_out_per_s), "number", "bytes_out_per_s"],
                  ["Partitions", (it) => number(it.partitions), "number", "partitions"],
                  ["Replicas", (it) => it.replicas, "number"],
                  ["State", (it) => <Sync topic={it} />],
                ]}
              />
              <Pager start={start} total={data.total} go={(start) => change({ start })} />
            </div>
          </>
        )}
      </Loaded>
      {isCreating && (
        <CreateDialog
          onClose={() => {
            setCreating(false);
            topics.reload();
          }}
        />
      )}
    </>
  );
}

const CreateDialog = ({ onClose }: { onClose: () => void }) => (
  <Dialog
    title="Create a topic"
    verb="Create"
    onClose={onClose}
    submit={async (values) => {
      const topic = values("topic").trim();
      const [partitions, replicas] = ["partitions", "replicas"].map((it) => optionalNumber(values(it)));
      const body = { topic, partitions, replicas, config: assignments(values("config")) };
      return [`Created topic ${topic}.`, await call<Done>("POST", "topics", body)];
    }}
  >
    <Field name="Name">
      <input name="topic" required autocomplete="off" spellcheck={false} />
    </Field>
    <div class="row even">
      <Field name="Partitions">
        <input name="partitions" type="number" min="1" placeholder="default" />
      </Field>
      <Field name="Replicas">
        <input name="replicas" type="number" min="1" placeholder="default" />
      </Field>
    </div>
    <Field name="Settings" hint="key=value, one a line">
      <textarea name="config" rows={3} spellcheck={false} placeholder="retention.ms=86400000" />
    </Field>
  </Dialog>
);
