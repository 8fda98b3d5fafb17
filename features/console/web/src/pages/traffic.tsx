import { listView } from "../address";
import { url, usePoll } from "../api";
import { number, size, speed, visible } from "../format";
import { Filter, Loaded, Missing, Pager, Table, Title } from "../parts";
import type { Page, UserTraffic } from "../types";

export function Traffic() {
  const [{ q, start }, change] = listView({ q: "" });
  const users = usePoll<Page<UserTraffic> & { not_answered: number[] }>(url`traffic?q=${q}&start=${start}`);
  return (
    <>
      <Title text="Traffic">
        <Filter name="Filter users" text={q} onChange={(q) => change({ q })} />
      </Title>
      <Loaded polled={users}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            <div class="card">
              <Table
                name="Traffic by user"
                rows={data.items}
                empty={q ? "No user matches that." : "No user has connected."}
                columns={[
                  ["User", (it) => (it.user == null ? <span class="dim">others</span> : visible(it.user)), "name"],
                  ["Connections", (it) => number(it.connections), "number"],
                  ["In", (it) => speed(it.bytes_in_per_second), "number"],
                  ["Out", (it) => speed(it.bytes_out_per_second), "number"],
                  ["Total in", (it) => size(it.bytes_in), "number"],
                  ["Total out", (it) => size(it.bytes_out), "number"],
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
