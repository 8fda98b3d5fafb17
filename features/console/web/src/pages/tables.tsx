// The Iceberg tables of topics, as the nodes that write them report.

import { type Polled, url } from "../api";
import { count, duration, number, sentence, size, visible } from "../format";
import { Badge, CommandLine, Loaded, Note, Table, Title, Unreported } from "../parts";
import type { Status, TableStatus } from "../types";

type Row = TableStatus & { node: number; behind_s: number };

const tables = (status: Status): Row[] =>
  status.nodes
    .flatMap(({ id, report }) => (report?.tables ?? []).map((it) => ({ ...it, node: id, behind_s: Math.max(report!.at_ms - it.complete_at_ms, 0) / 1000 })))
    .sort((a, b) => a.topic.localeCompare(b.topic));

function State({ of: { trouble, location } }: { of: Row }) {
  if (trouble) return trouble.is_stopped ? <Badge tone="bad">stopped</Badge> : <Badge tone="warn">waiting</Badge>;
  return location ? <Badge tone="good">writing</Badge> : <Badge tone="plain">starting</Badge>;
}

const Trouble = ({ of: { topic, trouble, upkeep_failure } }: { of: Row }) => (
  <>
    {trouble && (
      <Note tone={trouble.is_stopped ? "bad" : "warn"}>
        <strong>{sentence(`the table of ${topic} is ${trouble.is_stopped ? "stopped" : "waiting"}: ${visible(trouble.reason)}`)}</strong> {trouble.advice}
      </Note>
    )}
    {upkeep_failure && <Note tone="warn">{sentence(`the table of ${topic} has files that can not be merged or cleaned up: ${visible(upkeep_failure)}`)}</Note>}
  </>
);

export const Tables = ({ status }: { status: Polled<Status> }) => (
  <>
    <Title text="Tables" />
    <Loaded polled={status}>
      {(data) => (
        <>
          <Unreported status={data} />
          {tables(data).map((it) => (
            <Trouble of={it} />
          ))}
          <div class="card">
            <Table
              name="Tables"
              rows={tables(data)}
              empty="No topic is an Iceberg table. Its setting chronik.table.enable makes it one."
              columns={[
                ["Topic", (it) => <a href={url`#/topics/${it.topic}`}>{it.topic}</a>, "name"],
                ["State", (it) => <State of={it} />],
                ["Node", (it) => it.node],
                ["Lag in offsets", (it) => number(it.lag_offsets), "number"],
                ["Lag in time", (it) => duration(it.behind_s), "number"],
                ["Rows", (it) => number(it.rows), "number"],
                ["Files", (it) => number(it.files), "number"],
                ["Size", (it) => size(it.bytes), "number"],
                ["Rejected", (it) => number(it.rejected_records), "number"],
                ["Missed", (it) => number(it.missed_offsets), "number"],
              ]}
            />
            <CommandLine text="chronik table status" />
          </div>
        </>
      )}
    </Loaded>
  </>
);

/** The line on the page of a topic. */
export function TableOf({ topic, status }: { topic: string; status: Status }) {
  const table = tables(status).find((it) => it.topic === topic);
  return !table ? null : (
    <>
      <p class="row dim">
        <State of={table} />
        <span class="wrap">
          Its table has {count(table.rows, "row")}
          {table.location && ` in ${visible(table.location)}`}, and lacks {count(table.lag_offsets, "offset")}.
        </span>
      </p>
      <Trouble of={table} />
    </>
  );
}
