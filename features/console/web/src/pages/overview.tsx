import { type Polled, usePoll } from "../api";
import { TrafficCharts } from "../chart";
import { count, duration, NONE, rate, sentence, size, timeLeft } from "../format";
import { Answer, Card, Loaded, Missing, Note, Table, Title } from "../parts";
import type { Activity, Status } from "../types";
import { type Findings, FindingsCard, health } from "./findings";
import { State } from "./nodes";
import { Tiers } from "./tiers";
import { Hanging } from "./transactions";

export function Overview({ status, findings }: { status: Polled<Status>; findings: Findings }) {
  const isDenied = status.problem?.status === 403;
  const activity = usePoll<Activity>(isDenied ? undefined : "cluster/activity");
  const figures = (id: number) => activity.data?.nodes.find((it) => it.node === id);
  if (isDenied) return <Denied />;
  return (
    <>
      <Title text="Overview" />
      <Loaded polled={status}>{(data) => <Health status={data} findings={findings} />}</Loaded>
      <FindingsCard items={findings.items} />
      <Loaded polled={activity}>
        {(data) => (
          <>
            <Missing nodes={data.not_answered} />
            <TrafficCharts of={data} />
          </>
        )}
      </Loaded>
      {status.data && (
        <Card title="Nodes">
          <Table
            name="Nodes"
            rows={status.data.nodes}
            columns={[
              ["Node", (it) => it.id],
              ["State", (it) => <State node={it} />],
              ["Safe to stop", (it) => <Answer verdict={it.safe_to_stop} />],
              ["Records/s", (it) => rate(figures(it.id)?.now?.records_in_per_s), "number"],
              ["Disk", (it) => <Disk of={figures(it.id)} />],
              ["Full in", (it) => timeLeft(figures(it.id)?.days_left), "number"],
            ]}
          />
        </Card>
      )}
      {status.data && <Tiers title="Tiered storage" status={status.data} />}
      {status.data && <Hanging status={status.data} />}
      {!!status.data?.work.length && (
        <Card title="Under way">
          <Table
            name="Work"
            rows={status.data.work}
            columns={[
              ["Work", (it) => it.kind],
              ["Node", (it) => it.node],
              ["Partitions", (it) => it.partitions.count, "number"],
              ["Left", (it) => size(it.bytes_left), "number"],
              ["Done in", (it) => duration(it.time_left_ms && it.time_left_ms / 1000), "number"],
              ["Blocked by", (it) => it.blocked_by.map((one) => one.message).join("; ") || NONE],
            ]}
          />
        </Card>
      )}
    </>
  );
}

const Denied = () => (
  <>
    <Title text="Overview" />
    <Note tone="plain">
      The state of the cluster needs Describe on it. You can see your <a href="#/topics">topics</a> and <a href="#/groups">groups</a>.
    </Note>
  </>
);

function Health({ status, findings }: { status: Status; findings: Findings }) {
  const [tone, word] = health(status, findings);
  const ready = status.nodes.filter((it) => it.ready.ok).length;
  const { leader } = status.quorum;
  return (
    <section class={`card health ${tone}`}>
      <h2>{word}</h2>
      <p>
        {ready} of {count(status.nodes.length, "node")} ready. {status.healed.ok && "Every replica is in sync. "}
        {leader === null ? "There is no controller." : `Node ${leader} is the controller.`}
      </p>
      {findings.gap && <p class="dim">{sentence(`mirrors, tables, queues and settings may have trouble that is not shown: ${findings.gap}`)}</p>}
      {!status.healed.ok && (
        <ul aria-label="What blocks">
          {status.healed.blocked_by.map((it) => (
            <li>{sentence(it.message)}</li>
          ))}
        </ul>
      )}
    </section>
  );
}

function Disk({ of }: { of?: Activity["nodes"][number] }) {
  if (!of?.disk_bytes) return <>{NONE}</>;
  const used = 1 - of.disk_free_bytes / of.disk_bytes;
  return (
    <span class="disk">
      <span class={used > 0.9 ? "bar bad" : "bar"} aria-hidden="true">
        <span style={{ width: `${100 * used}%` }} />
      </span>
      {size(of.disk_free_bytes)} free of {size(of.disk_bytes)}
    </span>
  );
}
