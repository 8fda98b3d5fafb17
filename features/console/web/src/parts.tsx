// The parts of which pages are made. Preact writes every string as text.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useRef } from "preact/hooks";
import { NO_ANSWER, type Polled } from "./api";
import { number, sentence, visible } from "./format";
import type { Session, Status, Verdict } from "./types";

export const PAGE_ITEMS = 50;

export type Tone = "good" | "warn" | "bad" | "plain";

export const Shell = createContext({
  session: { no_records: null, no_changes: null } as Session,
  /** Says what was done, the command that does the same, and what the node warns of. */
  tell: (_text: string, _command?: string, _warnings?: string[]) => {},
});

/** The heading of a page. It takes the focus after a link, so that a screen reader says where that has led. */
export function Title(props: { text: string; above?: [string, string]; children?: ComponentChildren }) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    document.title = `${visible(props.text)} \u00b7 Chronik`;
    if (document.activeElement?.closest("nav")) heading.current?.focus();
  }, [props.text]);
  return (
    <div class="title">
      <div>
        {props.above && <a href={props.above[1]}>{props.above[0]}</a>}
        <h1 ref={heading} tabIndex={-1}>
          {visible(props.text) || '""'}
        </h1>
      </div>
      <div class="row">{props.children}</div>
    </div>
  );
}

export const Badge = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <span class={`badge ${tone}`}>{children}</span>
);

export const Note = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <div class={`note ${tone}`} role={tone === "bad" ? "alert" : "status"}>
    {children}
  </div>
);

/** Reasons or warnings, as a list. */
export const Lines = ({ lines }: { lines: string[] }) =>
  lines.length === 0 ? null : (
    <ul class="lines">
      {lines.map((it) => (
        <li>{it}</li>
      ))}
    </ul>
  );

/** What the node warns of in its answer. */
export const Cautions = ({ lines = [] }: { lines?: string[] }) =>
  lines.length === 0 ? null : (
    <Note tone="warn">
      <Lines lines={lines} />
    </Note>
  );

export const Card = ({ title, children }: { title: string; children: ComponentChildren }) => (
  <section class="card">
    <h2>{title}</h2>
    {children}
  </section>
);

export const CommandLine = ({ text }: { text: string }) => (
  <code class="command">{text.length > 400 ? `${text.slice(0, 400)}\u2026` : text}</code>
);

/** Yes, or no with its first reason. The others unfold. */
export function Answer({ verdict }: { verdict: Verdict }) {
  if (verdict.ok) return <Badge tone="good">yes</Badge>;
  const [first, ...others] = verdict.blocked_by.map((it) => it.message);
  return (
    <div class="reasoned dim">
      <Badge tone="warn">no</Badge> {first}
      {others.length > 0 && (
        <details>
          <summary>and {others.length} more</summary>
          {others.join("; ")}
        </details>
      )}
    </div>
  );
}

/** The last answer, below the reason why there is no newer one. The shell tells of a node that is gone. */
export function Loaded<T>({ polled, children }: { polled: Polled<T>; children: (data: T) => ComponentChildren }) {
  const { data, problem } = polled;
  return (
    <>
      {problem && !(data && problem.status === NO_ANSWER) && <Note tone={problem.status === 403 ? "plain" : "bad"}>{sentence(problem.message)}</Note>}
      {data ? children(data) : !problem && <p class="dim loading">Loading{"\u2026"}</p>}
    </>
  );
}

export const Missing = ({ nodes }: { nodes: number[] }) =>
  nodes.length === 0 ? null : (
    <Note tone="warn">
      The figures leave out node {nodes.join(" and node ")}, which {nodes.length === 1 ? "does" : "do"} not answer.
    </Note>
  );

/** For a page that is made of the nodes' reports. */
export const Unreported = ({ status }: { status: Status }) => <Missing nodes={status.nodes.filter((it) => !it.report).map((it) => it.id)} />;

/** A column has a name, a cell for each row, maybe a class, and maybe the API's word for its order. */
export type Column<T> = [string, (row: T) => ComponentChildren, string?, string?];

/** Names rise and numbers fall, unless `reverse` is set. */
interface Order {
  sort: string;
  reverse: boolean;
}

interface Sorting {
  order?: Order;
  onSort?: (order: Order) => void;
}

function Heading<T>({ column: [name, , kind, sort], order, onSort }: Sorting & { column: Column<T> }) {
  const isChosen = !!order && order.sort === sort;
  const direction = (kind === "number") === order?.reverse ? "ascending" : "descending";
  const text = name || <span class="unseen">Action</span>;
  return (
    <th scope="col" class={kind} aria-sort={isChosen ? direction : undefined}>
      {sort ? <button onClick={() => onSort?.({ sort, reverse: isChosen && !order.reverse })}>{text}</button> : text}
    </th>
  );
}

export function Table<T>(props: Sorting & { name: string; rows: T[]; columns: Column<T>[]; empty?: string }) {
  const shown = (cell: ComponentChildren) => (typeof cell === "string" ? visible(cell) : cell);
  if (props.rows.length === 0) return <p class="empty">{props.empty}</p>;
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={props.name}>
      <table aria-label={props.name}>
        <thead>
          <tr>
            {props.columns.map((it) => (
              <Heading column={it} order={props.order} onSort={props.onSort} />
            ))}
          </tr>
        </thead>
        <tbody>
          {props.rows.map((row) => (
            <tr>
              {props.columns.map(([, cell, kind]) => (
                <td class={kind}>{shown(cell(row))}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function Pager({ start, total, go }: { start: number; total: number; go: (start: number) => void }) {
  if (start === 0 && total <= PAGE_ITEMS) return null;
  const last = Math.max(Math.ceil(total / PAGE_ITEMS) - 1, 0) * PAGE_ITEMS;
  const button = (name: string, to: number) => (
    <button aria-disabled={to === start} onClick={() => go(to)}>
      {name}
    </button>
  );
  return (
    <div class="pager">
      <span class="dim" role="status">
        {number(Math.min(start + 1, total))} to {number(Math.min(start + PAGE_ITEMS, total))} of {number(total)}
      </span>
      {button("First", 0)}
      {button("Previous", Math.max(start - PAGE_ITEMS, 0))}
      {button("Next", Math.min(start + PAGE_ITEMS, last))}
      {button("Last", last)}
    </div>
  );
}

/** Reports its text after a pause in the typing. The key / leads here. */
export function Filter({ name, text = "", onChange }: { name: string; text?: string; onChange: (text: string) => void }) {
  const [input, timer] = [useRef<HTMLInputElement>(null), useRef(0)];
  useEffect(() => {
    if (input.current !== document.activeElement) input.current!.value = text;
  }, [text]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const typed = (text: string) => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => onChange(text), 150);
  };
  return (
    <input ref={input} type="search" aria-label={name} placeholder={name} aria-keyshortcuts="/" onInput={(it) => typed(it.currentTarget.value)} />
  );
}

export const Check = ({ name, isOn, onChange }: { name: string; isOn?: boolean; onChange: (isOn: boolean) => void }) => (
  <label class="check">
    <input type="checkbox" checked={isOn} onChange={(it) => onChange(it.currentTarget.checked)} /> {name}
  </label>
);

/** A button that changes something. For a caller who may not, it says why. */
export function Action(props: { kind?: string; label?: string; onClick: () => void; children: ComponentChildren }) {
  const { session, tell } = useContext(Shell);
  const why = session.no_changes;
  return (
    <button class={props.kind} aria-label={props.label} aria-disabled={!!why} onClick={why ? () => tell(sentence(why)) : props.onClick}>
      {props.children}
    </button>
  );
}
