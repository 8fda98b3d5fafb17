import { listView } from "../address";
import { url, usePoll } from "../api";
import { NONE, number, size, speed, visible } from "../format";
import { type Column, Filter, Loaded, Missing, Pager, Table, Title } from "../parts";
import type { Page, UserTraffic } from "../types";

const FIGURES: Column<UserTraffic>[] = [
  ["Connections", (it) => number(it.connections), "number"],
  ["In", (it) => speed(it.bytes_in_per_second), "number"],
  ["Out", (it) => speed(it.bytes_out_per_second), "number"],
  ["Total in", (it) => size(it.bytes_in), "number"],
  ["Total out", (it) => size(it.bytes_out), "number"],
];

export function Traffic() {
  const [{ q, start }, change] = listView({ q: "" });
  const users = usePoll<Page<UserTraffic> & { teams: UserTraffic[]; not_answered: number[] }>(url`traffic?q=${q}&start=${start}`);
  return (
    <>
      <Title text="Traffic">
        <Filter name="Filter users" text={q} onChange={(q) => change({ q })} />
      </Title>
      <Loaded polled={users}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            {data.teams.length > 0 && (
              <div class="card">
                <Table name="Traffic by team" rows={data.teams} empty="" columns={[["Team", (it) => it.team, "name"], ...FIGURES]} />
              </div>
            )}
            <div class="card">
              <Table
                name="Traffic by user"
                rows={data.items}
                empty={q ? "No user matches that." : "No user has connected."}
                columns={[
                  ["User", (it) => (it.user == null ? <span class="dim">others</span> : visible(it.user)), "name"],
                  ["Team", (it) => it.team ?? NONE],
                  ...FIGURES,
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
