import { listView } from "../address";
import { REFRESH_MS, SORTED_MS, url, usePoll, useRare } from "../api";
import { clock, count, duration, NONE, number, visible } from "../format";
import { Badge, type Column, CommandLine, Filter, Loaded, Missing, Note, Pager, Table, Title } from "../parts";
import type { Done, Group, Page } from "../types";

type Listed = Omit<Group, "now">;

export const GroupState = ({ group: { state } }: { group: Listed }) => (
  <Badge tone={state === "Stable" ? "good" : state === "Empty" ? "plain" : "warn"}>{state}</Badge>
);

const link = ({ group }: Listed) => <a href={url`#/groups/${group}`}>{visible(group) || '""'}</a>;

/** In records. */
export const Behind = ({ of: { lag, deleted_unread } }: { of: Pick<Group, "lag" | "deleted_unread"> }) => (
  <>
    {!!deleted_unread && <Badge tone="bad">{number(deleted_unread)} deleted unread</Badge>}
    {!!deleted_unread && " "}
    {lag === null ? <span class="dim">unknown</span> : number(lag)}
  </>
);

const STATE_AND_TYPE: Column<Listed>[] = [
  ["State", (it) => <GroupState group={it} />],
  ["Type", (it) => it.type ?? NONE],
];

/** Who reads a topic. The node reads the offsets of all groups for this, so it is asked rarely. */
export function TopicGroups({ name }: { name: string }) {
  const [{ start }, change] = listView({});
  const groups = useRare<Page<Listed> & Done & { groups_not_checked: number }>(url`topics/${name}/groups?start=${start}`);
  return (
    <Loaded polled={groups}>
      {(data) => (
        <div class="card">
          <div class="row">
            <button onClick={groups.reload}>Refresh</button>
            <span class="dim">As of {clock(groups.at!)}, the largest lag first.</span>
          </div>
          {data.groups_not_checked > 0 && (
            <Note tone="warn">{count(data.groups_not_checked, "group")} could not be checked: you lack the permission Describe, or a node does not answer.</Note>
          )}
          <Table
            name="Groups"
            rows={data.items}
            empty="No group that you may see reads this topic."
            columns={[["Group", link, "name"], ["Lag in this topic", (it) => <Behind of={it} />, "number"], ...STATE_AND_TYPE]}
          />
          <Pager start={start} total={data.total} go={(start) => change({ start })} />
          <CommandLine text={data.command} />
        </div>
      )}
    </Loaded>
  );
}

export function Groups() {
  const [{ q, sort, reverse, start }, change] = listView({ q: "", sort: "group", reverse: false });
  const path = url`groups?q=${q}&sort=${sort}&reverse=${reverse}&start=${start}`;
  const groups = usePoll<Page<Group> & { not_answered: number[] }>(path, undefined, sort === "group" ? REFRESH_MS : SORTED_MS);
  const age = ({ lag, now }: Group) => (!now?.lag_seconds && lag === null ? NONE : (now?.lag_seconds && now.partitions_not_counted ? "at least " : "") + duration(now?.lag_seconds));
  return (
    <>
      <Title text="Groups">
        <Filter name="Filter groups" text={q} onChange={(q) => change({ q })} />
      </Title>
      <Loaded polled={groups}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            <div class="card">
              <Table
                name="Groups"
                rows={data.items}
                order={{ sort, reverse }}
                onSort={change}
                empty={q ? "No group has that in its name." : "There is no group that you may see."}
                columns={[
                  ["Group", link, "name", "group"],
                  ["Lag in records", (it) => <Behind of={it} />, "number", "lag_records"],
                  ["Lag in time", age, "number", "lag_seconds"],
                  ...STATE_AND_TYPE,
                  ["Members", (it) => number(it.now?.members), "number", "members"],
                ]}
              />
              <Pager start={start} total={data.total} go={(start) => change({ start })} />
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}
