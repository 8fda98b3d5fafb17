import type { Polled } from "../api";
import { NONE, number, sentence, size, visible } from "../format";
import { Badge, Loaded, Note, Table, Title, Unreported } from "../parts";
import type { Status, TeamUse } from "../types";

export const Teams = ({ status }: { status: Polled<Status> }) => (
  <>
    <Title text="Teams" />
    <Loaded polled={status}>
      {(data) => (
        <>
          <Unreported status={data} />
          {data.teams?.flatMap((team) => team.outside_bounds.map((it) => <Note tone="warn">{sentence(visible(it))}</Note>))}
          <div class="card">
            <Table
              name="Teams"
              rows={data.teams ?? []}
              empty={'There is no team. "chronik apply" makes them from a file.'}
              columns={[
                ["Team", (it) => it.name, "name"],
                ["Prefix", (it) => it.prefix, "mono"],
                ["Partitions", (it) => share(it.partitions, number), "number"],
                ["Size of all replicas", (it) => share(it.bytes, size), "number"],
                ["Groups", (it) => share(it.groups, number), "number"],
                ["Most connections to a node", (it) => share(it.connections, number), "number"],
                ["Users", (it) => visible(it.users.join(", ")) || NONE, "user"],
              ]}
            />
          </div>
        </>
      )}
    </Loaded>
  </>
);

/** Marked from nine tenths of the limit on, as by `doctor`. */
function share({ used, limit }: TeamUse, spell: (figure: number) => string) {
  if (limit === null) return spell(used);
  const text = `${spell(used)} of ${spell(limit)}`;
  return used > 0 && used >= 0.9 * limit ? <Badge tone={used >= limit ? "bad" : "warn"}>{text}</Badge> : text;
}
