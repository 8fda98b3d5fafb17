import { useState } from "preact/hooks";
import { call } from "../api";
import { Choice, Dialog, Field } from "../dialog";
import type { Done, Quota } from "../types";
import { AccessPage } from "./access";

const KEYS_OF_CLIENTS = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const BOTH = "user and client-id";

function whose({ entity }: Pick<Quota, "entity">): string {
  const parts = Object.entries(entity).reverse();
  return parts.map(([kind, name]) => (name === null ? `default ${kind}` : `${kind} ${name}`)).join(", ");
}

export const Quotas = () => (
  <AccessPage<Quota>
    path="quotas"
    empty="No quota is set."
    create={["Set quota", (onClose) => <SetDialog onClose={onClose} />]}
    columns={[
      ["For", whose, "name"],
      ["Key", (it) => it.key, "mono"],
      ["Value", (it) => it.value.toLocaleString("en"), "number"],
    ]}
    actions={(quota) => [
      [
        "Delete",
        `Delete ${quota.key} of ${whose(quota)}`,
        (onClose) => (
          <Dialog
            title={`Delete ${quota.key} of ${whose(quota)}`}
            verb="Delete"
            isDangerous
            submit={async () => ["Deleted the quota.", await call<Done>("PATCH", "quotas", { entity: quota.entity, delete: [quota.key] })]}
            onClose={onClose}
          >
            <p>A more general quota then applies, if there is one.</p>
          </Dialog>
        ),
      ],
    ]}
  />
);

function SetDialog({ onClose }: { onClose: () => void }) {
  const [chosen, choose] = useState("user");
  const kinds = chosen === BOTH ? ["client-id", "user"] : [chosen];
  return (
    <Dialog
      title="Set a quota"
      verb="Set"
      onClose={onClose}
      submit={async (values) => {
        const entity = Object.fromEntries(kinds.map((it) => [it, values(it) || null]));
        const set = { [values("key")]: values("value").trim() };
        return [`Set ${values("key")} of ${whose({ entity })}.`, await call<Done>("PATCH", "quotas", { entity, set })];
      }}
    >
      <Choice name="For" field="for" options={["user", "client-id", BOTH, "ip"]} onChange={choose} />
      {[...kinds].reverse().map((kind) => (
        <Field key={kind} name={`Name of the ${kind}`} hint="empty for the default of all">
          <input name={kind} autocomplete="off" spellcheck={false} />
        </Field>
      ))}
      <Choice key={chosen} name="Key" field="key" options={chosen === "ip" ? ["connection_creation_rate"] : KEYS_OF_CLIENTS} />
      <Field name="Value" hint="per second and broker; bytes also as 500K, 50M or 1G">
        <input name="value" required autocomplete="off" />
      </Field>
    </Dialog>
  );
}
