import { listView } from "../address";
import { type Polled, SORTED_MS, url, usePoll } from "../api";
import { duration, moment, NONE, number } from "../format";
import { Badge, Card, Check, CommandLine, Filter, Loaded, Pager, Table, Title } from "../parts";
import type { Done, Page, Status, Transaction } from "../types";

const NAMED_PARTITIONS = 5;

export function Transactions({ status }: { status: Polled<Status> }) {
  const [{ q, open, start }, change] = listView({ q: "", open: false });
  // Each answer makes all coordinators list their ids.
  const transactions = usePoll<Page<Transaction> & Done>(url`transactions?q=${q}&open=${open}&start=${start}`, undefined, SORTED_MS);
  return (
    <>
      <Title text="Transactions">
        <Filter name="Filter transactional ids" text={q} onChange={(q) => change({ q })} />
        <Check name="Only open ones" isOn={open} onChange={(open) => change({ open })} />
      </Title>
      {status.data && <Hanging status={status.data} />}
      <Loaded polled={transactions}>
        {(data) => (
          <div class="card">
            <Table
              name="Transactions"
              rows={data.items}
              empty={q || open ? "Nothing matches." : "There is no transactional id that you may see."}
              columns={[
                ["Transactional id", (it) => it.transactional_id, "name"],
                ["State", (it) => <Badge tone={it.state === "Ongoing" ? "good" : it.state.startsWith("Prepare") ? "warn" : "plain"}>{it.state}</Badge>],
                ["Started", (it) => (it.started ? moment(it.started) : NONE), "time"],
                ["Timeout", (it) => duration(it.timeout_ms / 1000), "number"],
                ["Producer id", (it) => it.producer_id, "number"],
                ["Epoch", (it) => it.producer_epoch, "number"],
                ["Open in", partitions, "name"],
              ]}
            />
            <Pager start={start} total={data.total} go={(start) => change({ start })} />
            <CommandLine text={data.command} />
          </div>
        )}
      </Loaded>
    </>
  );
}

export const Hanging = ({ status }: { status: Status }) =>
  status.hanging_transactions.length === 0 ? null : (
    <Card title="Hanging transactions">
      <Table
        name="Hanging transactions"
        rows={status.hanging_transactions}
        columns={[
          ["Partition", (it) => `${it.topic}-${it.partition}`, "name"],
          ["Open since", (it) => moment(it.since_ms), "time"],
          ["Abort with", (it) => <CommandLine text={it.abort} />],
        ]}
      />
    </Card>
  );

function partitions({ partitions: all }: Transaction): string {
  const more = all.length - NAMED_PARTITIONS;
  return all.slice(0, NAMED_PARTITIONS).join(", ") + (more > 0 ? ` and ${number(more)} more` : "") || NONE;
}
