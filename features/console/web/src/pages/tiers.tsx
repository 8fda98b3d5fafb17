// Tiered storage: how far each node is with its uploads, and what each topic has in the bucket.

import { listView } from "../address";
import { type Polled, url, usePoll } from "../api";
import { duration, moment, NONE, number, sentence, size, timeLeft } from "../format";
import { Card, CommandLine, Loaded, Pager, Table, Title, Unreported } from "../parts";
import type { Page, Remote, Status, Topic } from "../types";

export function TieredStorage({ status }: { status: Polled<Status> }) {
  const [{ start }, change] = listView({});
  const topics = usePoll<Page<Topic>>(url`topics?tiered=true&internal=true&start=${start}`);
  return (
    <>
      <Title text="Tiered storage" />
      {status.data && <Unreported status={status.data} />}
      {status.data && <Tiers title="Nodes" status={status.data} />}
      <Loaded polled={topics}>
        {(data) => (
          <Card title="Topics">
            <Table
              name="Tiered topics"
              rows={data.items}
              empty="No topic that you may see is tiered. That takes chronik.remote.url on all nodes, and remote.storage.enable on the topic."
              columns={[
                ["Topic", (it) => <a href={url`#/topics/${it.topic}`}>{it.topic}</a>, "name"],
                ["Partitions", (it) => number(it.partitions), "number"],
                ["In object storage", (it) => size(it.bucket?.bytes), "number"],
                ["On the disks", (it) => size(it.now?.bytes), "number"],
                ["Last upload", (it) => (it.bucket?.uploaded_ms ? moment(it.bucket.uploaded_ms) : NONE), "number"],
              ]}
            />
            <Pager start={start} total={data.total} go={(start) => change({ start })} />
            <CommandLine text="chronik remote status" />
          </Card>
        )}
      </Loaded>
    </>
  );
}

export function Tiers({ title, status }: { title: string; status: Status }) {
  const rows = status.nodes.flatMap(({ id, report }) => (report?.remote ? [{ id, ...report.remote }] : []));
  if (!rows.some((it) => it.catalog !== null || trouble(it))) return null;
  return (
    <Card title={title}>
      <Table
        name="Tiered storage"
        rows={rows}
        columns={[
          ["Node", (it) => it.id],
          ["In object storage", (it) => size(it.bucket_bytes), "number"],
          ["On the disk", (it) => size(it.local_bytes), "number"],
          ["Waiting", (it) => size(it.waiting_bytes), "number"],
          ["Lag", (it) => duration(it.lag_ms / 1000), "number"],
          ["Full in", (it) => timeLeft(it.full_in_ms && it.full_in_ms / 86_400_000), "number"],
          ["Trouble", (it) => trouble(it) ?? NONE],
        ]}
      />
    </Card>
  );
}

function trouble(of: Remote): string | null {
  const more = '"chronik doctor" says more.';
  if (!of.has_bucket) return "It has no bucket.";
  if (of.is_stopped) return `Uploads are stopped. ${more}`;
  if (of.gaps.length) return `A partition has a gap. ${more}`;
  if (of.failure) return sentence(of.failure);
  return of.held_back.length ? `An open transaction holds uploads back. ${more}` : null;
}
