// What the pages of users, ACLs and quotas share: tabs, a filter, a table, and one dialog at a time.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { url, usePoll } from "../api";
import { Action, type Column, Filter, Loaded, Pager, Table, Title } from "../parts";
import type { Page } from "../types";

const TABS = { users: "Users", acls: "ACLs", quotas: "Quotas" };

/** Draws a dialog that calls `onClose` at its end. */
type Opened = (onClose: () => void) => ComponentChildren;

interface Props<T> {
  /** Of the page and of the API. */
  path: keyof typeof TABS;
  empty: string;
  /** The words on the button that makes a new one, and its dialog. */
  create: [string, Opened];
  columns: Column<T>[];
  /** The buttons of a row: words, the label for a screen reader, and the dialog. */
  actions: (row: T) => [string, string, Opened][];
}

export function AccessPage<T>({ path, empty, create, columns, actions }: Props<T>) {
  const [{ q, start }, setView] = useState({ q: "", start: 0 });
  const [dialog, setDialog] = useState<Opened>();
  const polled = usePoll<Page<T>>(url`${path}?q=${q}&start=${start}`);
  const buttons = (row: T) => (
    <div class="row end">
      {actions(row).map(([text, label, opened]) => (
        <Action label={label} onClick={() => setDialog(() => opened)}>
          {text}
        </Action>
      ))}
    </div>
  );
  return (
    <>
      <Title text="Access">
        <Filter name={`Filter ${TABS[path]}`} onChange={(q) => setView({ q, start: 0 })} />
        <Action kind="primary" onClick={() => setDialog(() => create[1])}>
          {create[0]}
        </Action>
      </Title>
      <nav class="tabs" aria-label="Access">
        {Object.entries(TABS).map(([tab, text]) => (
          <a href={`#/access/${tab}`} aria-current={tab === path ? "page" : undefined}>
            {text}
          </a>
        ))}
      </nav>
      <Loaded polled={polled}>
        {(data) => (
          <div class="card">
            <Table name={TABS[path]} rows={data.items} empty={q ? "Nothing matches." : empty} columns={[...columns, ["", buttons, "number"]]} />
            <Pager start={start} total={data.total} go={(start) => setView({ q, start })} />
          </div>
        )}
      </Loaded>
      {dialog?.(() => {
        setDialog(undefined);
        polled.reload();
      })}
    </>
  );
}
