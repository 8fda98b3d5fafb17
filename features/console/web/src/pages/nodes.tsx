import type { Polled } from "../api";
import { duration, moment, NONE, number } from "../format";
import { Answer, Badge, Card, Loaded, Table, Title } from "../parts";
import type { NodeStatus, Status } from "../types";

type Election = Status["elections"][number];

const CAUSES: Record<string, string> = {
  created: "the cluster's first controller",
  preferred: "the first replica is in sync again",
  operator: "a command asked for it",
  moved: "a move asked for it",
  eligible: "a replica with every committed record came back",
  unclean: "the new leader may lack acknowledged records",
  shutdown: "the former leader was stopped",
  refused: "the former leader's address refused connections",
  ended: "the former leader's connections ended",
  silent: "the former leader fell silent",
  restarted: "the former leader was started again",
  stuck: "a disk or a thread of the former leader hung",
  slow: "the former leader was demoted as slow or silent",
  full: "the former leader's disk was full",
  damaged: "the former leader's log was damaged",
  "best-log": "all replicas had crashed, and this one had most",
};

export const State = ({ node }: { node: NodeStatus }) => (
  <Badge tone={node.state !== "alive" && node.state !== "joining" ? "bad" : node.state === "joining" || node.set_aside ? "warn" : "good"}>
    {node.state}
    {node.cause && ` (${node.cause})`}
    {node.set_aside && `, demoted (${node.set_aside.sickness})`}
    {node.cordoned && ", cordoned"}
  </Badge>
);

export const Nodes = ({ status }: { status: Polled<Status> }) => (
  <>
    <Title text="Nodes" />
    <Loaded polled={status}>
      {(data) => (
        <>
          <Card title={`Cluster ${data.cluster_id ?? ""}`}>
            <Table
              name="Nodes"
              rows={data.nodes}
              columns={[
                ["Node", (it) => it.id],
                ["State", (it) => <State node={it} />],
                ["Role", (it) => role(data, it.id)],
                ["Address", (it) => `${it.address ?? NONE}${it.rack ? ` (${it.rack})` : ""}`, "mono"],
                ["Leads", (it) => number(it.leaderships), "number"],
                ["Led by others", (it) => number(it.leaderships_away), "number"],
                ["Replicas", (it) => number(it.replicas), "number"],
                ["Up", (it) => duration(it.report && it.report.uptime_ms / 1000), "number"],
                ["Version", (it) => it.report?.version ?? NONE],
                ["Healthy", (it) => <Answer verdict={it.healed} />],
                [
                  "",
                  (it) => (
                    <a href={`#/nodes/${it.id}`} aria-label={`Settings of node ${it.id}`}>
                      Settings
                    </a>
                  ),
                ],
              ]}
            />
          </Card>
          <Card title="Elections">
            <Table
              name="Elections"
              rows={data.elections}
              empty="There has been no election."
              columns={[
                ["Time", (it) => moment(it.at_ms), "time"],
                ["Of", subject],
                ["From", (it) => it.from ?? NONE],
                ["To", (it) => it.to ?? NONE],
                [
                  "Cause",
                  (it) => (
                    <>
                      <Badge tone={it.cause === "unclean" ? "bad" : "plain"}>{it.cause}</Badge> <span class="dim">{CAUSES[it.cause]}</span>
                    </>
                  ),
                ],
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  </>
);

function role({ quorum }: Status, id: number): string {
  if (quorum.leader === id) return "controller";
  return quorum.voters.some((it) => it.id === id) ? "voter" : "learner";
}

function subject({ partitions, term }: Election): string {
  if (!partitions) return `the controller, term ${term}`;
  const more = partitions.count - partitions.first.length;
  return partitions.first.join(", ") + (more > 0 ? ` and ${number(more)} more` : "");
}
