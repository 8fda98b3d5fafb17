import { listView } from "../address";
import { url, usePoll } from "../api";
import { duration, NONE, number, rate, visible } from "../format";
import { Badge, Card, CommandLine, Filter, Loaded, Missing, Note, Pager, Table, Title } from "../parts";
import type { Client, Page } from "../types";

const SUBSCRIBE = "chronik config set --client-metrics all 'metrics=*' interval.ms=15000";
const PREFIX = "chronik_client_";

const latency = (client: Client) => (client.latency_ms == null ? NONE : `${rate(client.latency_ms)} ms`);
const pushed = (client: Client) => (client.pushed_ago_ms == null ? NONE : `${duration(client.pushed_ago_ms / 1000)} ago`);
const Gone = ({ client }: { client: Client }) => (client.connected ? null : <Badge tone="plain">left</Badge>);

export function Clients() {
  const [{ q, start }, change] = listView({ q: "" });
  const clients = usePoll<Page<Client> & { not_answered: number[]; subscriptions: string[] | null }>(url`clients?q=${q}&start=${start}`);
  return (
    <>
      <Title text="Clients">
        <Filter name="Filter clients" text={q} onChange={(q) => change({ q })} />
      </Title>
      <Loaded polled={clients}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            {data.subscriptions?.length === 0 && (
              <Note tone="plain">
                Clients send their latency and errors once a subscription asks for them: <CommandLine text={SUBSCRIBE} />
              </Note>
            )}
            {!!data.subscriptions?.length && <p class="dim">Subscriptions: {data.subscriptions.join(", ")}</p>}
            <div class="card">
              <Table
                name="Clients"
                rows={data.items}
                empty={q ? "No client matches that." : "No client has reported. Java does from version 3.7 on, and librdkafka from 2.5 on."}
                columns={[
                  [
                    "Client",
                    (it) => (
                      <>
                        <a href={url`#/clients/${it.instance}`}>{visible(it.client_id) || '""'}</a> <Gone client={it} />
                      </>
                    ),
                    "name",
                  ],
                  ["Software", (it) => it.software, "name"],
                  ["Version", (it) => it.version, "name"],
                  ["Principal", (it) => it.principal, "name"],
                  ["Host", (it) => it.host, "mono"],
                  ["Latency", latency, "number"],
                  ["Errors", (it) => number(it.errors), "number"],
                  ["Last push", pushed, "number"],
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

export function ClientPage({ instance }: { instance: string }) {
  const [{ q, start }, change] = listView({ q: "" });
  const client = usePoll<Client & Page<{ name: string; value: number }>>(url`clients/${instance}?q=${q}&start=${start}`);
  return (
    <>
      <Title text={client.data?.client_id || instance} above={["Clients", "#/clients"]}>
        <Filter name="Filter metrics" text={q} onChange={(q) => change({ q })} />
      </Title>
      <Loaded polled={client}>
        {(data) => (
          <>
            <p class="row dim">
              <Gone client={data} /> {data.software} {data.version}, {data.principal} at {data.host}, instance {data.instance}, reports to node {data.node}
            </p>
            <Card title={data.pushed_ago_ms == null ? "Metrics" : `Metrics of ${pushed(data)}`}>
              <Table
                name="Metrics"
                rows={data.items}
                empty={q ? "No metric has that in its name." : "The client has pushed no metrics."}
                columns={[
                  ["Metric", (it) => it.name.slice(PREFIX.length), "name"],
                  ["Value", (it) => rate(it.value), "number"],
                ]}
              />
              <Pager start={start} total={data.total} go={(start) => change({ start })} />
            </Card>
          </>
        )}
      </Loaded>
    </>
  );
}
