// The parts of a group's page that only a share group has.

import { url } from "../api";
import { count, duration, NONE, number, sentence } from "../format";
import { Badge, Card, Note, Pager, Table } from "../parts";
import type { GroupDetail } from "../types";

const STATES = {
  available: ["plain", "waits for a member"],
  held: ["good", "held"],
  delayed: ["warn", "backs off"],
  archiving: ["bad", "becomes a dead letter"],
} as const;

const time = (ms: number | null | undefined) => duration(ms == null ? ms : ms / 1000);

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
          ["Lag", (it) => number(it.lag), "number"],
          ["Oldest", (it) => time(it.oldest_age_ms), "number"],
          ["Held", (it) => number(it.held), "number"],
          ["Delayed", (it) => number(it.delayed), "number"],
          ["Expired", (it) => number(it.expired), "number"],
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
