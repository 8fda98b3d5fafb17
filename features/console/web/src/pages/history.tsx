import { useState } from "preact/hooks";
import { call, url, usePoll } from "../api";
import { accepting, Dialog, isRisky, showForecast } from "../dialog";
import { moment } from "../format";
import { Action, Loaded, Pager, Table, Title } from "../parts";
import type { Change, Forecast, Page } from "../types";
import { Value } from "./settings";

const value = (key: string, text: string | null) => (text === null ? <span class="dim">default</span> : <Value name={key} value={text} />);

export function History() {
  const [start, setStart] = useState(0);
  const [chosen, choose] = useState<Change>();
  const changes = usePoll<Page<Change>>(url`config/history?start=${start}`);
  const revert = (change: Change, query: string) => call<Forecast>("POST", url`config/history/${change.change}/revert` + query, {});
  return (
    <>
      <Title text="History of settings" />
      <Loaded polled={changes}>
        {(data) => (
          <div class="card">
            <Table
              name="Changes"
              rows={data.items}
              empty="No setting has been changed."
              columns={[
                ["Change", (it) => it.change],
                ["Time", (it) => moment(it.time).split(/(?=T)/).map((half) => <span class="whole">{half}</span>)],
                ["By", (it) => it.user, "user"],
                ["Of", (it) => it.resource, "wrap"],
                ["Key", (it) => it.key.split(/(?=\.)/).map((word) => [word, <wbr />]), "mono name"],
                ["Before", (it) => value(it.key, it.old), "wrap"],
                ["After", (it) => value(it.key, it.new), "wrap"],
                [
                  "",
                  (it) => (
                    <Action label={`Revert change ${it.change}`} onClick={() => choose(it)}>
                      Revert
                    </Action>
                  ),
                  "number",
                ],
              ]}
            />
            <Pager start={start} total={data.total} go={setStart} />
          </div>
        )}
      </Loaded>
      {chosen && (
        <Dialog
          title={`Revert change ${chosen.change}`}
          verb="Revert"
          preview={{ ask: () => revert(chosen, "?dry_run=true"), show: showForecast }}
          isDangerous={isRisky}
          submit={async (_, seen) => [`Reverted change ${chosen.change}.`, await revert(chosen, accepting(seen?.loses_records))]}
          onClose={() => {
            choose(undefined);
            changes.reload();
          }}
        >
          <p>Each key that this change has set on {chosen.resource} gets its former value.</p>
        </Dialog>
      )}
    </>
  );
}
