import { useState } from "preact/hooks";
import { call } from "../api";
import { Choice, Dialog, Field } from "../dialog";
import { Badge } from "../parts";
import type { Acl, Done } from "../types";
import { AccessPage } from "./access";

/** The operations of each resource, by its field in the API. */
const OPERATIONS: Record<string, string> = {
  topic: "read write create delete alter describe describe-configs alter-configs all",
  group: "read delete describe describe-configs alter-configs all",
  cluster: "describe create delete alter describe-configs alter-configs cluster-action idempotent-write all",
  transactional_id: "write describe two-phase-commit all",
  delegation_token: "describe all",
  user_principal: "create-tokens describe-tokens all",
};

const resource = (acl: Acl) =>
  acl.resource_type === "cluster" ? "cluster" : `${acl.resource_type} ${acl.pattern === "prefixed" ? "beginning with " : ""}${acl.name}`;
const said = (acl: Acl) => `${acl.permission} ${acl.principal} from ${acl.host} ${acl.operation} on ${resource(acl)}`;

export const Acls = () => (
  <AccessPage<Acl>
    path="acls"
    empty="There is no ACL."
    create={["Create ACL", (onClose) => <CreateDialog onClose={onClose} />]}
    columns={[
      ["Principal", (it) => it.principal, "name"],
      ["Permission", (it) => <Badge tone={it.permission === "allow" ? "good" : "bad"}>{it.permission}</Badge>],
      ["Operation", (it) => it.operation],
      ["Resource", resource, "name"],
      ["Host", (it) => it.host, "mono"],
    ]}
    actions={(acl) => [
      [
        "Delete",
        `Delete ${said(acl)}`,
        (onClose) => (
          <Dialog
            title="Delete an ACL"
            verb="Delete"
            isDangerous
            submit={async () => ["Deleted the ACL.", await call<Done>("DELETE", `acls?${new URLSearchParams(acl)}`)]}
            onClose={onClose}
          >
            <code class="command">{said(acl)}</code>
            <p>This takes effect at once, also for clients that are connected.</p>
          </Dialog>
        ),
      ],
    ]}
  />
);

function CreateDialog({ onClose }: { onClose: () => void }) {
  const [what, setWhat] = useState("producer");
  const operations = OPERATIONS[what]?.split(" ");
  const name = (field: string, isRequired = true) => (
    <Field key={field} name={`Name of the ${field.replace("_", " ")}`} hint={isRequired ? "* for all" : "if it uses transactions"}>
      <input name={field} required={isRequired} autocomplete="off" spellcheck={false} />
    </Field>
  );
  return (
    <Dialog
      title="Create ACLs"
      verb="Create"
      onClose={onClose}
      submit={async (values) => {
        const texts = ["permission", "principal", "host", "pattern", ...Object.keys(OPERATIONS)].filter(values).map((it) => [it, values(it)]);
        const rest = operations ? { operations: [values("operation")], cluster: what === "cluster" } : { [what]: true };
        return [`Created ACLs of ${values("principal")}.`, await call<Done>("POST", "acls", { ...Object.fromEntries(texts), ...rest })];
      }}
    >
      <div class="row even">
        <Choice name="Permission" field="permission" options={["allow", "deny"]} />
        <Field name="Principal">
          <input name="principal" required placeholder="User:ann" autocomplete="off" spellcheck={false} />
        </Field>
      </div>
      <div class="row even">
        <Choice name="Access" field="rights" options={["producer", "consumer", ...Object.keys(OPERATIONS)]} onChange={setWhat} />
        {operations && <Choice key={what} name="Operation" field="operation" options={operations} />}
      </div>
      {what !== "cluster" && name(operations ? what : "topic")}
      {what === "producer" && name("transactional_id", false)}
      {what === "consumer" && name("group")}
      <div class="row even">
        {what !== "cluster" && <Choice name="Pattern" field="pattern" options={["literal", "prefixed"]} />}
        <Field name="Host">
          <input name="host" placeholder="any address" autocomplete="off" spellcheck={false} />
        </Field>
      </div>
    </Dialog>
  );
}
