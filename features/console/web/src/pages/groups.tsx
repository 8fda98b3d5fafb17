import { useState } from "preact/hooks";
import { url, usePoll } from "../api";
import { duration, NONE, number } from "../format";
import { Badge, Filter, Loaded, Missing, Pager, Table, Title } from "../parts";
import type { Group, Page } from "../types";

export const GroupState = ({ group: { state } }: { group: Group }) => (
  <Badge tone={state === "Stable" ? "good" : state === "Empty" ? "plain" : "warn"}>{state}</Badge>
);

export function Groups() {
  const [{ q, start }, setView] = useState({ q: "", start: 0 });
  const groups = usePoll<Page<Group> & { not_answered: number[] }>(url`groups?q=${q}&start=${start}`);
  const atLeast = (group: Group) => (group.now?.partitions_not_counted ? "at least " : "");
  return (
    <>
      <Title text="Groups">
        <Filter name="Filter groups" onChange={(q) => setView({ q, start: 0 })} />
      </Title>
      <Loaded polled={groups}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            <div class="card">
              <Table
                name="Groups"
                rows={data.items}
                empty={q ? "No group has that in its name." : "There is no group that you may see."}
                columns={[
                  ["Group", (it) => <a href={url`#/groups/${it.group}`}>{it.group || '""'}</a>, "name"],
                  ["State", (it) => <GroupState group={it} />],
                  ["Type", (it) => it.type ?? NONE],
                  ["Members", (it) => number(it.now?.members), "number"],
                  ["Lag in records", (it) => atLeast(it) + number(it.now?.lag_records), "number"],
                  ["Lag in time", (it) => atLeast(it) + duration(it.now?.lag_seconds), "number"],
                ]}
              />
              <Pager start={start} total={data.total} go={(start) => setView({ q, start })} />
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}
