import { useState } from "preact/hooks";
import { call, url, usePoll } from "../api";
import { Dialog, Field, showForecast, type Values } from "../dialog";
import { meaning, NONE } from "../format";
import { Action, Badge, Check, Filter, Loaded, Table } from "../parts";
import type { Forecast, Setting } from "../types";

const isOwn = (setting: Setting) => setting.source === "topic";

export const Value = ({ name, value }: { name: string; value: string | null }) => (
  <>
    <code>{value}</code> <span class="dim">{meaning(name, value)}</span>
  </>
);

export function Settings({ name }: { name: string }) {
  const settings = usePoll<{ items: Setting[] }>(url`topics/${name}/config`);
  const [part, setPart] = useState("");
  const [edited, edit] = useState<Setting>();
  return (
    <div class="card">
      <Filter name="Filter settings" onChange={setPart} />
      <Loaded polled={settings}>
        {({ items }) => (
          <Table
            name="Settings"
            rows={items.filter((it) => it.key.includes(part.toLowerCase()))}
            empty="No key has that in its name."
            columns={[
              ["Key", (it) => it.key, "mono"],
              ["Value", (it) => <Value name={it.key} value={it.value} />, "name"],
              ["Set by", (it) => (isOwn(it) ? <Badge tone="good">this topic</Badge> : <span class="dim">{it.source}</span>)],
              ["A change takes effect", (it) => it.counts ?? NONE, "dim"],
              [
                "",
                (it) =>
                  !it.read_only && (
                    <Action label={`Change ${it.key}`} onClick={() => edit(it)}>
                      Change
                    </Action>
                  ),
                "number",
              ],
            ]}
          />
        )}
      </Loaded>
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
      isDangerous={(it) => it.loses_records}
      submit={async (values) => [`Changed ${setting.key} of ${name}.`, await send(values, "")]}
      onClose={onClose}
    >
      <Field name="Value">
        <input name="value" defaultValue={setting.value ?? ""} disabled={isReset} autocomplete="off" spellcheck={false} />
      </Field>
      {isOwn(setting) && <Check name="Return to the default" onChange={setReset} />}
    </Dialog>
  );
}
