import { type Polled, url } from "../api";
import { duration, NONE, number, sentence, visible } from "../format";
import { Badge, CommandLine, Loaded, Note, Table, Title, type Tone, Unreported } from "../parts";
import type { MirrorStatus, Status } from "../types";

const TONES: Record<string, Tone> = { copying: "good", starting: "plain", paused: "warn", waiting: "warn" };

export const Mirrors = ({ status }: { status: Polled<Status> }) => (
  <>
    <Title text="Mirrors" />
    <Loaded polled={status}>
      {(data) => (
        <>
          <Unreported status={data} />
          {data.mirrors?.map((it) => it.obstacle && <Note tone="warn">{sentence(`mirror ${it.name}: ${visible(it.obstacle)}`)}</Note>)}
          <div class="card">
            <Table
              name="Mirrors"
              rows={data.mirrors ?? []}
              empty={'No mirror copies to this cluster. "chronik mirror create" makes one.'}
              columns={[
                ["Mirror", (it) => <a href={url`#/topics?mirror=${it.name}`}>{visible(it.name)}</a>, "name"],
                ["Partitions", states],
                ["Lag in offsets", (it) => number(it.lag_offsets), "number"],
                ["Lag in time", (it) => duration(it.lag_ms && it.lag_ms / 1000), "number"],
                ["Age of group offsets", (it) => duration(it.offsets_age_ms && it.offsets_age_ms / 1000), "number"],
                ["Missed", (it) => number(it.missed_offsets), "number"],
                ["Reasons and details", (it) => <CommandLine text={`chronik mirror status ${it.name}`} />, "user"],
              ]}
            />
          </div>
        </>
      )}
    </Loaded>
  </>
);

function states({ partitions }: MirrorStatus) {
  const badges = Object.entries(partitions).map(([state, all]) => (
    <Badge tone={TONES[state] ?? "bad"}>
      {number(all)} {state}
    </Badge>
  ));
  return badges.length === 0 ? NONE : <span class="row tight">{badges}</span>;
}
