// The parts of a group's page that only a share group has.

import { call, url } from "../api";
import { Choice, Dialog, Field, type Values } from "../dialog";
import { count, duration, NONE, number, sentence } from "../format";
import { Badge, Card, Note, Pager, Table } from "../parts";
import type { Done, GroupDetail, Redriven } from "../types";

const STATES = {
  available: ["plain", "waits for a member"],
  held: ["good", "held"],
  delayed: ["warn", "backs off"],
  archiving: ["bad", "becomes a dead letter"],
} as const;

const time = (ms: number | null | undefined) => duration(ms == null ? ms : ms / 1000);

const until = (ms: number | null | undefined) => (ms == null ? NONE : ms <= Date.now() ? "due" : time(ms - Date.now()));

/** Each reason once. */
export function DeadLetterErrors({ group }: { group: GroupDetail }) {
  const reasons = new Set(group.partitions.flatMap((it) => it.dead_letter_error ?? []));
  return (
    <>
      {[...reasons].map((why) => (
        <Note tone="bad">
          <strong>Dead letters can not be written.</strong> {sentence(why)} Their records stay unfinished until then.
        </Note>
      ))}
    </>
  );
}

export const Queue = ({ group, start, go }: { group: GroupDetail; start: number; go: (start: number) => void }) => (
  <>
    <Card title="Partitions">
      <Table
        name="Partitions"
        rows={group.partitions}
        empty="The group has not begun with any topic."
        columns={[
          ["Topic", (it) => <a href={url`#/topics/${it.topic}`}>{it.topic}</a>, "name"],
          ["Partition", (it) => it.partition, "number"],
          ["Start", (it) => number(it.committed), "number"],
          ["End", (it) => number(it.end), "number"],
          ["Lag", (it) => (it.lag === null ? "unknown" : number(it.lag)), "number"],
          ["Oldest", (it) => time(it.oldest_age_ms), "number"],
          ["Held", (it) => number(it.held), "number"],
          ["Delayed", (it) => number(it.delayed), "number"],
          ["Expired", (it) => number(it.expired), "number"],
          ["Given up", (it) => number(it.given_up), "number"],
          ["Waiting", (it) => number(it.waiting), "number"],
          ["Next", (it) => until(it.next_due_ms), "number"],
          ["Blocked", (it) => number(it.blocked), "number"],
        ]}
      />
      <Pager start={start} total={group.total} go={go} />
    </Card>
    <Card title="Unfinished records">
      <Table
        name="Unfinished records"
        rows={group.records}
        empty={group.member_count ? "No record is held, or waits for another attempt." : "The leaders know these only while the group has members."}
        columns={[
          ["Topic", (it) => it.topic, "name"],
          ["Partition", (it) => it.partition, "number"],
          ["Offsets", (it) => (it.first === it.last ? it.first : `${it.first} to ${it.last}`), "number"],
          ["State", (it) => <Badge tone={STATES[it.state][0]}>{STATES[it.state][1]}</Badge>],
          ["Attempts", (it) => it.attempts, "number"],
          ["Time left", (it) => time(it.left_ms), "number"],
          ["Held by", (it) => (it.client_id ? `${it.client_id} (${it.member})` : (it.member ?? NONE)), "name"],
        ]}
      />
      {group.record_ranges > group.records.length && <p class="dim">and {count(group.record_ranges - group.records.length, "more range")} with no more attempts</p>}
    </Card>
  </>
);

interface Change {
  name: string;
  topics: string[];
  onClose: () => void;
}

export function CancelDialog({ name, topics, onClose }: Change) {
  const send = (values: Values, query: string) =>
    call<Done>("POST", url`groups/${name}/cancel` + query, { topic: values("topic"), partition: Number(values("partition")), offsets: values("offsets") });
  return (
    <Dialog
      title={`Cancel records of ${name}`}
      verb="Cancel these records"
      preview={{ ask: (values) => send(values, "?dry_run=true"), show: () => <Note tone="warn">The group will never get these records. They stay in the topic.</Note> }}
      isDangerous={() => true}
      submit={async (values) => [`Cancelled ${values("offsets")} for ${name}.`, await send(values, "")]}
      onClose={onClose}
    >
      <Choice name="Topic" field="topic" options={topics} />
      <div class="row even">
        <Field name="Partition">
          <input name="partition" type="number" min="0" defaultValue="0" required />
        </Field>
        <Field name="Offsets" hint="3, or 3-5">
          <input name="offsets" autocomplete="off" required />
        </Field>
      </div>
    </Dialog>
  );
}

export function RedriveDialog({ name, topics, onClose }: Change) {
  const send = (values: Values, query: string) => call<Redriven>("POST", url`groups/${name}/redrive` + query, { to: values("to") });
  const sum = (done: Redriven) => count(done.items.reduce((all, it) => all + it.originals + it.copies, 0), "record");
  const show = (found: Redriven) => {
    const missing = found.items.reduce((all, it) => all + it.missing, 0);
    return (
      <Note tone={missing ? "warn" : "plain"}>
        This copies {sum(found)}.{missing > 0 && ` It leaves out ${count(missing, "dead letter")} without a copy, whose originals are gone.`}
      </Note>
    );
  };
  async function submit(values: Values): Promise<[string, Done]> {
    const done = await send(values, "");
    return [`Copied ${sum(done)} to ${values("to")}.`, done];
  }
  return (
    <Dialog title={`Redrive the dead letters of ${name}`} verb="Redrive" preview={{ ask: (values) => send(values, "?dry_run=true"), show }} submit={submit} onClose={onClose}>
      <p>This takes the dead letters that no earlier redrive has taken. Every group that reads the target gets their records again.</p>
      <Field name="Target topic">
        <input name="to" autocomplete="off" spellcheck={false} defaultValue={topics[0]} required />
      </Field>
    </Dialog>
  );
}
