import { useState } from "preact/hooks";
import { call, url, usePoll } from "../api";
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
  const [{ q, internal, start }, setView] = useState({ q: "", internal: false, start: 0 });
  const [isCreating, setCreating] = useState(false);
  const topics = usePoll<Page<Topic> & { not_answered: number[] }>(url`topics?q=${q}&internal=${internal}&start=${start}`);
  return (
    <>
      <Title text="Topics">
        <Filter name="Filter topics" onChange={(q) => setView((it) => ({ ...it, q, start: 0 }))} />
        <Check name="Internal" onChange={(internal) => setView({ q, internal, start: 0 })} />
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
                empty={q ? "No topic has that in its name." : "There is no topic that you may see."}
                columns={[
                  ["Topic", (it) => <a href={url`#/topics/${it.topic}`}>{it.topic}</a>, "name"],
                  ["Partitions", (it) => number(it.partitions), "number"],
                  ["Replicas", (it) => it.replicas, "number"],
                  ["Size", (it) => size(it.now?.bytes), "number"],
                  ["Records/s", (it) => rate(it.now?.records_in_per_s), "number"],
                  ["In", (it) => speed(it.now?.bytes_in_per_s), "number"],
                  ["Out", (it) => speed(it.now?.bytes_out_per_s), "number"],
                  ["State", (it) => <Sync topic={it} />],
                ]}
              />
              <Pager start={start} total={data.total} go={(start) => setView({ q, internal, start })} />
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
