// The findings of `chronik doctor`, and the word for the cluster that follows from them and the status.

import { SORTED_MS, usePoll, useRare } from "../api";
import { sentence } from "../format";
import { Badge, Card, CommandLine, Table, type Tone } from "../parts";
import type { Finding, Page, Status } from "../types";

export interface Findings {
  /** Without those that are ok, and problems first. */
  items: Finding[];
  /** Whether the node has told those that follow from the status. */
  areKnown: boolean;
  /** Why it has not told all. */
  gap?: string;
}

/** Nothing is asked without a status. */
export function useFindings(status: Status | undefined): Findings {
  // A node that goes or comes back changes what is found.
  const round = String(status?.healed.ok);
  const quick = usePoll<Page<Finding>>(status && "cluster/findings?only=status", undefined, SORTED_MS, round);
  const rest = useRare<Page<Finding>>(status && "cluster/findings?only=rest", round);
  const all = [quick, rest].flatMap((it) => it.data?.items ?? []);
  return {
    items: ["problem", "warning"].flatMap((level) => all.filter((it) => it.level === level)),
    areKnown: !!quick.data,
    gap: (quick.problem ?? rest.problem)?.message,
  };
}

export function health(status: Status, { items, areKnown }: Findings): [Tone, string] {
  if (!status.healed.ok) {
    const isDown = !status.current.ok || status.healed.blocked_by.some((it) => it.reason === "no-leader");
    return isDown ? ["bad", "Impaired"] : ["warn", "Degraded"];
  }
  if (items.some((it) => it.level === "problem")) return ["warn", "Degraded"];
  return areKnown ? ["good", "Healthy"] : ["plain", "In sync"];
}

export const FindingsCard = ({ items }: { items: Finding[] }) =>
  items.length === 0 ? null : (
    <Card title="Findings">
      <Table
        name="Findings"
        rows={items}
        columns={[
          ["Level", (it) => <Badge tone={it.level === "problem" ? "bad" : "warn"}>{it.level}</Badge>],
          ["Check", (it) => it.check],
          ["Finding", (it) => sentence(it.message), "wrap"],
          ["What to do", (it) => it.advice, "wrap dim"],
        ]}
      />
      <CommandLine text="chronik doctor" />
    </Card>
  );
