import { useState } from "preact/hooks";
import { call, type Polled, SORTED_MS, url, usePoll } from "../api";
import { accepting, Dialog, Field, isRisky, showForecast, type Values } from "../dialog";
import { meaning, NONE } from "../format";
import { Action, Badge, Check, type Column, CommandLine, Filter, Loaded, Table, Title } from "../parts";
import type { Done, Forecast, Setting } from "../types";

type Listed = Done & { items: Setting[] };

const isOwn = (setting: Setting) => setting.source === "topic" || setting.source === "broker";

export const Value = ({ name, value }: { name: string; value: string | null }) => (
  <>
    <code>{value}</code> <span class="dim">{meaning(name, value)}</span>
  </>
);

export function Settings({ name }: { name: string }) {
  const settings = usePoll<Listed>(url`topics/${name}/config`);
  const [edited, edit] = useState<Setting>();
  const button = (it: Setting) =>
    !it.read_only && (
      <Action label={`Change ${it.key}`} onClick={() => edit(it)}>
        Change
      </Action>
    );
  return (
    <>
      <SettingsCard settings={settings} more={[["", button, "number"]]} />
      {edited && (
        <ChangeDialog
          name={name}
          setting={edited}
          onClose={() => {
            edit(undefined);
            settings.reload();
          }}
        />
      )}
    </>
  );
}

export function NodeSettings({ id }: { id: string }) {
  const settings = usePoll<Listed>(url`nodes/${id}/config`, undefined, SORTED_MS);
  return (
    <>
      <Title text={`Settings of node ${id}`} above={["Nodes", "#/nodes"]} />
      <SettingsCard settings={settings} more={[]} />
    </>
  );
}

function SettingsCard({ settings, more }: { settings: Polled<Listed>; more: Column<Setting>[] }) {
  const [part, setPart] = useState("");
  const [hidesDefaults, setHidesDefaults] = useState(false);
  return (
    <div class="card">
      <div class="row">
        <Filter name="Filter settings" onChange={setPart} />
        <Check name="Hide defaults" onChange={setHidesDefaults} />
      </div>
      <Loaded polled={settings}>
        {({ items, command }) => (
          <>
            <Table
              name="Settings"
              rows={items.filter((it) => it.key.includes(part.toLowerCase()) && !(hidesDefaults && it.source === "default"))}
              empty={part ? "No key has that in its name." : "Every key has its default."}
              columns={[
                ["Key", (it) => it.key, "mono"],
                ["Value", (it) => <Value name={it.key} value={it.value} />, "name"],
                ["Set by", (it) => (isOwn(it) ? <Badge tone="good">this {it.source}</Badge> : <span class="dim time">{it.source}</span>)],
                ["A change takes effect", (it) => it.counts ?? NONE, "dim"],
                ...more,
              ]}
            />
            <CommandLine text={command} />
          </>
        )}
      </Loaded>
    </div>
  );
}

function ChangeDialog({ name, setting, onClose }: { name: string; setting: Setting; onClose: () => void }) {
  const [isReset, setReset] = useState(false);
  const send = (values: Values, query: string) => {
    const body = isReset ? { delete: [setting.key] } : { set: { [setting.key]: values("value") } };
    return call<Forecast>("PATCH", url`topics/${name}/config` + query, body);
  };
  return (
    <Dialog
      title={`Change ${setting.key} of ${name}`}
      verb="Apply"
      preview={{ ask: (values) => send(values, "?dry_run=true"), show: showForecast }}
      isDangerous={isRisky}
      submit={async (values, seen) => [`Changed ${setting.key} of ${name}.`, await send(values, accepting(seen?.loses_records))]}
      onClose={onClose}
    >
      <Field name="Value" hint={setting.key.endsWith(".ms") ? "in ms, or such as 90m or 7d" : ""}>
        <input name="value" defaultValue={setting.value ?? ""} disabled={isReset} autocomplete="off" spellcheck={false} />
      </Field>
      {isOwn(setting) && <Check name="Return to the default" onChange={setReset} />}
    </Dialog>
  );
}
