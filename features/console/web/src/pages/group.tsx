import { useState } from "preact/hooks";
import { call, url, usePoll } from "../api";
import { Chart } from "../chart";
import { DeleteDialog, Dialog, Field, optionalNumber, type Values } from "../dialog";
import { count, duration, NONE, number, ZONE } from "../format";
import { Action, Card, type Column, Loaded, Missing, Note, Pager, Table, Title } from "../parts";
import type { Done, GroupDetail, Moves } from "../types";
import { Behind, GroupState } from "./groups";
import { DeadLetterErrors, type JobAction, Jobs, JobsDialog, Queue, RedriveDialog } from "./queue";

const TARGETS = {
  earliest: "The oldest record",
  latest: "The end",
  timestamp: "A time",
  offset: "An offset",
  shift: "Back or forth by records",
};

const TASKS: Column<GroupDetail["members"][number]>[] = [
  ["Active tasks", (it) => it.active?.join(", ") || NONE, "name"],
  ["Standby tasks", (it) => it.standby?.join(", ") || NONE, "name"],
];

export function GroupPage({ name }: { name: string }) {
  const [start, setStart] = useState(0);
  const [open, setOpen] = useState<"reset" | JobAction | "redrive" | "delete">();
  const [changes, setChanges] = useState(0);
  const group = usePoll<GroupDetail>(url`groups/${name}?start=${start}`);

  function close() {
    setOpen(undefined);
    setChanges(changes + 1);
    group.reload();
  }

  async function remove() {
    const done = await call<Done>("DELETE", url`groups/${name}`);
    location.hash = "#/groups";
    return done;
  }

  return (
    <>
      <Title text={name} above={["Groups", "#/groups"]}>
        {group.data && (
          <>
            <Action kind="primary" onClick={() => setOpen("reset")}>
              Reset offsets
            </Action>
            {group.data.type === "share" && (
              <>
                <Action onClick={() => setOpen("run-now")}>Run records now</Action>
                <Action onClick={() => setOpen("cancel")}>Cancel records</Action>
                <Action onClick={() => setOpen("redrive")}>Redrive dead letters</Action>
              </>
            )}
            <Action onClick={() => setOpen("delete")}>Delete group</Action>
          </>
        )}
      </Title>
      <Loaded polled={group}>{(data) => <Detail group={data} start={start} go={setStart} />}</Loaded>
      {group.data?.type === "share" && <Jobs group={group.data} occasion={changes} onChange={close} />}
      {open === "reset" && <ResetDialog name={name} group={group.data} onClose={close} />}
      {(open === "cancel" || open === "run-now") && <JobsDialog action={open} name={name} topics={group.data?.topics ?? []} onClose={close} />}
      {open === "redrive" && <RedriveDialog name={name} topics={group.data?.topics ?? []} onClose={close} />}
      {open === "delete" && <DeleteDialog kind="group" name={name} warning="Its committed offsets go with it." submit={remove} onClose={close} />}
    </>
  );
}

const Detail = ({ group, start, go }: { group: GroupDetail; start: number; go: (start: number) => void }) => (
  <>
    <p class="row dim">
      <GroupState group={group} /> {group.lag === null ? "lag unknown" : `${count(group.lag, "record")} behind`}, {count(group.member_count, "member")}, {group.type} protocol
      {group.assignor && `, assignor ${group.assignor}`}
    </p>
    <Missing nodes={group.not_answered} />
    {!!group.deleted_unread && <Note tone="warn">Retention or a command has deleted {count(group.deleted_unread, "record")} that the group had not read.</Note>}
    <DeadLetterErrors group={group} />
    {!!group.now?.partitions_not_counted && (
      <Note tone="plain">
        The charts leave out {count(group.now.partitions_not_counted, "partition")} whose lag the coordinator does not know: the group has not committed there, a leader does not answer, or an upgrade is not finalized.
      </Note>
    )}
    {group.now?.partitions_not_counted === null ? (
      <p class="dim">There are no charts, because they may count a topic that you may not describe.</p>
    ) : (
      group.total > 0 && (
        <div class="charts">
          <Chart name="Lag in records" of={group} series="lag_records" format={number} color={1} />
          <Chart name="Lag in time" of={group} series="lag_seconds" format={duration} color={3} />
        </div>
      )
    )}
    <Card title="Members">
      <Table
        name="Members"
        rows={group.members}
        empty="The group has no members."
        columns={[
          ["Client", (it) => it.client_id, "name"],
          ["Member", (it) => it.member, "name dim"],
          ["Host", (it) => it.host, "mono"],
          ["Partitions", (it) => number(it.partitions), "number"],
          ...(group.type === "streams" ? TASKS : []),
        ]}
      />
      {group.member_count > group.members.length && <p class="dim">and {number(group.member_count - group.members.length)} more</p>}
    </Card>
    {group.type === "share" ? <Queue group={group} start={start} go={go} /> : <Offsets group={group} start={start} go={go} />}
  </>
);

const Offsets = ({ group, start, go }: { group: GroupDetail; start: number; go: (start: number) => void }) => (
  <Card title="Offsets">
    <Table
      name="Offsets"
      rows={group.partitions}
      empty="The group has committed nothing."
      columns={[
        ["Topic", (it) => <a href={url`#/topics/${it.topic}`}>{it.topic}</a>, "name"],
        ["Partition", (it) => it.partition, "number"],
        ["Committed", (it) => number(it.committed), "number"],
        ["End", (it) => number(it.end), "number"],
        ["Lag", (it) => <Behind of={it} />, "number"],
        ["Read by", (it) => it.client_id ?? NONE, "name"],
      ]}
    />
    <Pager start={start} total={group.total} go={go} />
  </Card>
);

function ResetDialog({ name, group, onClose }: { name: string; group?: GroupDetail; onClose: () => void }) {
  const [to, setTo] = useState("earliest");
  const isShare = group?.type === "share";
  const send = (values: Values, query: string) => {
    const value = to === "timestamp" ? Date.parse(values("value")) : optionalNumber(values("value"));
    return call<Moves>("POST", url`groups/${name}/reset` + query, { to, value, topic: values("topic") || undefined });
  };
  return (
    <Dialog
      title={`Reset the offsets of ${name}`}
      verb="Reset"
      preview={{ ask: (values) => send(values, "?dry_run=true&limit=10"), show: (it) => showMoves(it, isShare) }}
      isDangerous={(it) => it.records_skipped > 0 || (isShare && it.records_again > 0)}
      submit={async (values) => [`Reset the offsets of ${name}.`, await send(values, "?limit=1")]}
      onClose={onClose}
    >
      {!!group?.member_count && <Note tone="warn">The group has members. Stop its consumers first, or the reset is refused.</Note>}
      {isShare && <p>The group forgets which later records it has finished, and how often it has delivered them.</p>}
      <div class="row even">
        <Field name="Topic">
          <select name="topic">
            <option value="">All topics</option>
            {group?.topics.map((it) => <option key={it}>{it}</option>)}
          </select>
        </Field>
        <Field name="Move to">
          <select onChange={(it) => setTo(it.currentTarget.value)}>
            {Object.entries(TARGETS).map(([value, text]) => (
              <option value={value}>{text}</option>
            ))}
          </select>
        </Field>
      </div>
      {to === "timestamp" && (
        <Field name="Time" hint={`in ${ZONE}`}>
          <input name="value" type="datetime-local" step="1" required />
        </Field>
      )}
      {(to === "offset" || to === "shift") && (
        <Field name={to === "offset" ? "Offset" : "Records"} hint={to === "shift" ? "negative for back" : ""}>
          <input name="value" type="number" required />
        </Field>
      )}
    </Dialog>
  );
}

const showMoves = (moves: Moves, isShare: boolean) => (
  <>
    <Note tone={moves.records_skipped || moves.partitions_without_commit || (isShare && moves.records_again) ? "warn" : "plain"}>
      In {count(moves.total, "partition")} the group reads {count(moves.records_again, "record")} again, and skips {number(moves.records_skipped)}. It then has {count(moves.records_to_read, "record")} to
      read.{isShare && " Those that it reads again were finished or cancelled, and those that it skips are unfinished or waiting."}
      {moves.partitions_without_commit > 0 && ` That leaves out ${count(moves.partitions_without_commit, "partition")} without a commit, where it will read nothing before the new offset.`}
    </Note>
    <Table
      name="Preview"
      rows={moves.items}
      columns={[
        ["Topic", (it) => it.topic, "name"],
        ["Partition", (it) => it.partition, "number"],
        ["Committed", (it) => number(it.committed), "number"],
        ["New", (it) => number(it.new), "number"],
      ]}
    />
    {moves.total > moves.items.length && <p class="dim">and {number(moves.total - moves.items.length)} more</p>}
  </>
);
