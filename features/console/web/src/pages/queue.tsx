// The parts of a group's page that only a share group has.

import { useContext, useState } from "preact/hooks";
import { call, SORTED_MS, url, usePoll } from "../api";
import { Choice, Dialog, Field, type Values } from "../dialog";
import { count, duration, moment, NONE, number, sentence } from "../format";
import { Action, Badge, Card, type Column, Loaded, Note, Pager, Shell, Table } from "../parts";
import type { ChangedJobs, DeadLetter, DeadLetters, Done, GroupDetail, Place, Redriven, Waiting } from "../types";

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
          ["Dropped", (it) => number(it.given_up), "number"],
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

const PLACE: Column<Place>[] = [
  ["Key", (it) => it.key ?? NONE, "mono name"],
  ["Topic", (it) => it.topic, "name"],
  ["Partition", (it) => it.partition, "number"],
  ["Offset", (it) => <a href={url`#/topics/${it.topic}?mode=offset&partition=${it.partition}&q=${it.offset}`}>{it.offset}</a>, "number"],
];

const named = (it: Place) => `${it.topic} ${it.partition}:${it.offset}`;

/** The node reads records for these lists, so they are asked for rarely, and when `occasion` changes. */
export function Jobs({ group, occasion, onChange }: { group: GroupDetail; occasion: number; onChange: () => void }) {
  const why = useContext(Shell).session.no_records;
  const name = group.group;
  const all = group.partitions.reduce((sum, it) => sum + (it.waiting ?? 0), 0);
  const path = (list: string) => (why ? undefined : url`groups/${name}/${list}`);
  const waiting = usePoll<Waiting>(all ? path("waiting") : undefined, undefined, SORTED_MS, String(occasion));
  const letters = usePoll<DeadLetters>(path("dead-letters"), undefined, SORTED_MS, String(occasion));
  const [[record, letter], choose] = useState<[[JobAction, Place]?, DeadLetter?]>([]);
  function close() {
    choose([]);
    onChange();
  }
  const button = (verb: string, it: Place, onClick: () => void) => (
    <Action kind="small" label={`${verb} ${named(it)}`} onClick={onClick}>
      {verb}
    </Action>
  );
  const buttons = (it: Place) => (
    <>
      {button("Run now", it, () => choose([["run-now", it]]))} {button("Cancel", it, () => choose([["cancel", it]]))}
    </>
  );
  if (why) return <Note tone="plain">{sentence(why)}</Note>;
  return (
    <>
      {all > 0 && (
        <Card title="Waiting records">
          <Loaded polled={waiting}>
            {({ items, not_listed }) => (
              <>
                <Table
                  name="Waiting records"
                  rows={items}
                  columns={[["Due", (it) => moment(it.due_ms), "time"], ...PLACE, ["", buttons, "number"]]}
                />
                {not_listed > 0 && <p class="dim">{count(not_listed, "record")} can be listed only once a member has fetched.</p>}
                {items.length >= 100 && <p class="dim">These are due first.</p>}
              </>
            )}
          </Loaded>
        </Card>
      )}
      <Card title="Dead letters">
        <Loaded polled={letters}>
          {({ topic, items, complete }) => (
            <>
              <Table
                name="Dead letters"
                rows={items}
                empty={!topic ? "The group keeps none. Its setting errors.deadletterqueue.topic.name names a topic for them." : complete ? "None waits for a redrive." : ""}
                columns={[
                  ["Given up", (it) => moment(it.at_ms), "time"],
                  ...PLACE,
                  ["Attempts", (it) => number(it.attempts), "number"],
                  ["Reason", (it) => it.reason ?? NONE, "wrap dim"],
                  ["", (it) => (it.missing ? "record gone" : button("Redrive", it, () => choose([undefined, it]))), "number"],
                ]}
              />
              {topic && (
                <p class="dim">
                  {!complete && "There may be more. "}The topic <a href={url`#/topics/${topic}`}>{topic}</a> has all, also those that a redrive has taken.
                </p>
              )}
            </>
          )}
        </Loaded>
      </Card>
      {record && <JobsDialog action={record[0]} name={name} topics={[record[1].topic]} only={record[1]} onClose={close} />}
      {letter && <RedriveDialog name={name} topics={[letter.topic]} only={letter} onClose={close} />}
    </>
  );
}

interface Change<T> {
  name: string;
  topics: string[];
  /** The row that was chosen. */
  only?: T;
  onClose: () => void;
}

const JOB_ACTIONS = {
  cancel: { title: "Cancel records of", verb: "Cancel these records", note: "The group will never get those that are cancelled. They stay in the topic." },
  "run-now": { title: "Run waiting records of", verb: "Run these records now", note: "Those that become due do not run again at their time." },
};

export type JobAction = keyof typeof JOB_ACTIONS;

/** How many records have each result. */
function results({ items }: ChangedJobs): string {
  const sums = new Map<string, number>();
  for (const it of items) sums.set(it.result, (sums.get(it.result) ?? 0) + it.last - it.first + 1);
  return [...sums].map(([result, all]) => `${count(all, "record")}: ${result}.`).join(" ") || "No such record is unfinished or waiting.";
}

export function JobsDialog({ action, name, topics, only, onClose }: Change<Place> & { action: JobAction }) {
  const { title, verb, note } = JOB_ACTIONS[action];
  const [isByKey, setByKey] = useState(false);
  const which = (values: Values) => (isByKey ? { key: values("key") } : { partition: Number(values("partition")), offsets: values("offsets") });
  const send = (values: Values, query: string) => call<ChangedJobs>("POST", url`groups/${name}/${action}` + query, { topic: values("topic"), ...which(values) });
  const show = (found: ChangedJobs) => (
    <Note tone={action === "cancel" ? "warn" : "plain"}>
      {results(found)} {found.items.length > 0 && note}
    </Note>
  );
  async function submit(values: Values): Promise<[string, Done]> {
    const done = await send(values, "");
    return [results(done), done];
  }
  return (
    <Dialog
      title={`${title} ${name}`}
      verb={verb}
      preview={{ ask: (values) => send(values, "?dry_run=true"), show, refuses: (found) => !found.items.length }}
      isDangerous={() => action === "cancel"}
      submit={submit}
      onClose={onClose}
    >
      <Choice name="Topic" field="topic" options={topics} />
      <Choice name="Select by" field="by" options={["position", "key"]} onChange={(it) => setByKey(it === "key")} />
      {isByKey ? (
        <Field name="Key">
          <input name="key" autocomplete="off" spellcheck={false} defaultValue={only?.key ?? ""} required />
        </Field>
      ) : (
        <div class="row even">
          <Field name="Partition">
            <input name="partition" type="number" min="0" defaultValue={String(only?.partition ?? 0)} required />
          </Field>
          <Field name="Offsets" hint="3, or 3-5">
            <input name="offsets" autocomplete="off" defaultValue={only && String(only.offset)} required />
          </Field>
        </div>
      )}
    </Dialog>
  );
}

export function RedriveDialog({ name, topics, only, onClose }: Change<DeadLetter>) {
  const send = (values: Values, query: string) =>
    call<Redriven>("POST", url`groups/${name}/redrive` + query, { to: values("to").trim() || undefined, topic: values("topic") || undefined, dead_letter: only?.dead_letter });
  const ask = async (values: Values) => ({ ...(await send(values, "?dry_run=true")), to: values("to").trim() });
  const sum = (done: Redriven, of: "missing" | "later") => done.items.reduce((all, it) => all + it[of], 0);
  /** How many records go to which topic. */
  function copies({ items }: Redriven, to: string): string {
    const sums = new Map<string, number>();
    for (const it of items) sums.set(to || it.topic, (sums.get(to || it.topic) ?? 0) + it.originals + it.copies);
    return [...sums].flatMap(([topic, all]) => (all ? `${count(all, "record")} to ${topic}` : [])).join(", and ") || "no record";
  }
  const show = (found: Redriven & { to: string }) => {
    const [missing, later] = [sum(found, "missing"), sum(found, "later")];
    return (
      <Note tone={missing || later ? "warn" : "plain"}>
        This copies {copies(found, found.to)}.{missing > 0 && ` It leaves out ${count(missing, "dead letter")} without a copy, whose originals are gone.`}
        {later > 0 && ` It keeps ${count(later, "dead letter")} for later. To take those now, choose their topic, and name it as the target too.`}
      </Note>
    );
  };
  async function submit(values: Values): Promise<[string, Done]> {
    const done = await send(values, "");
    return [`Copied ${copies(done, values("to").trim())}.`, done];
  }
  return (
    <Dialog title={only ? `Redrive ${named(only)}` : `Redrive the dead letters of ${name}`} verb="Redrive" preview={{ ask, show }} submit={submit} onClose={onClose}>
      <p>{!only && "This takes the dead letters that no earlier redrive has taken. "}Every group that reads the target gets the records again.</p>
      {!only && (
        <Field name="Records of">
          <select name="topic">
            <option value="">All topics</option>
            {topics.map((it) => (
              <option key={it}>{it}</option>
            ))}
          </select>
        </Field>
      )}
      <Field name="Target topic">
        <input name="to" autocomplete="off" spellcheck={false} defaultValue={only?.topic} placeholder="each to its own" />
      </Field>
    </Dialog>
  );
}
