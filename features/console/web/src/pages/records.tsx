// The records of a topic: as they come, or found by a query.

import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { parameters, setParameters } from "../address";
import { call, repeat, url } from "../api";
import { Field } from "../dialog";
import { count, localTime, number, sentence, ZONE } from "../format";
import { CommandLine, Note, Shell } from "../parts";
import type { Found, KafkaRecord } from "../types";
import { RecordList } from "./record";

const TAIL_PAUSE_MS = 1000;
const TAIL_RECORDS = 100;
/** Earlier pages of a search leave the list beyond this. */
const FOUND_RECORDS = 500;

const MODES = { live: "Live", search: "Search", key: "By key", offset: "From offset", time: "From time" };
type Mode = keyof typeof MODES;

export function Records({ name }: { name: string }) {
  const mode = (Object.keys(MODES) as Mode[]).find((it) => it === parameters().get("mode")) ?? "live";
  const why = useContext(Shell).session.no_records;
  if (why) return <Note tone="plain">{sentence(why)}</Note>;
  return (
    <div class="card">
      <div class="modes" role="group" aria-label="Which records">
        {Object.entries(MODES).map(([it, text]) => (
          <button aria-pressed={it === mode} onClick={() => it !== mode && setParameters(it === "live" ? {} : { mode: it })}>
            {text}
          </button>
        ))}
      </div>
      {mode === "live" ? <Tail name={name} /> : <Search key={mode} name={name} mode={mode} />}
    </div>
  );
}

function Tail({ name }: { name: string }) {
  const after = useRef<Found["after"]>(undefined);
  const [isPaused, setPaused] = useState(false);
  const [records, setRecords] = useState<KafkaRecord[]>();
  const [trouble, setTrouble] = useState<string[]>([]);
  const [skips, setSkips] = useState(false);
  const [heldBack, setHeldBack] = useState(0);

  async function step(ended: AbortSignal) {
    try {
      const found = await call<Found>("POST", url`topics/${name}/tail`, { after: after.current }, AbortSignal.any([ended, AbortSignal.timeout(60_000)]));
      if (ended.aborted) return;
      const hasGap = !!after.current && !!found.skipped;
      after.current = found.after;
      setSkips((before) => hasGap || (before && found.records.length === 0));
      setTrouble(found.failures);
      setHeldBack(found.offsets_held_back);
      // The list never hides a gap between its records.
      setRecords((old) => [...found.records, ...(hasGap ? [] : (old ?? []))].slice(0, TAIL_RECORDS));
    } catch (error) {
      if (!ended.aborted) setTrouble([sentence((error as Error).message)]);
    }
  }

  useEffect(() => (isPaused ? undefined : repeat(step, TAIL_PAUSE_MS)), [isPaused]);
  return (
    <>
      <div class="row">
        <button onClick={() => setPaused(!isPaused)}>{isPaused ? "Resume" : "Pause"}</button>
        <span class="dim" role="status">
          {isPaused ? "Paused." : "Newest first. Opening a record pauses."}
          {skips && " More records came than are shown: these are the newest."}
          {waiting(heldBack)}
        </span>
      </div>
      <Failures lines={trouble} />
      {records?.length === 0 && heldBack === 0 && <p class="empty">No records yet. They appear here as they are written.</p>}
      <RecordList records={records ?? []} onOpen={() => setPaused(true)} />
    </>
  );
}

function Search({ name, mode }: { name: string; mode: Mode }) {
  const [found, setFound] = useState<Found & { all: number }>();
  const [problem, setProblem] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [form, latest] = [useRef<HTMLFormElement>(null), useRef(0)];
  // A time is in ms since 1970 there, so that a link means the same in every zone.
  const [q, partition] = [parameters().get("q"), parameters().get("partition") ?? "0"];
  const search = () => q !== null && void ask({ query: query(mode, q, partition), oldest_first: mode === "offset" || mode === "time" });
  useEffect(() => {
    if (q === null) return;
    form.current?.reset();
    search();
  }, [q, partition]);

  function submit(form: HTMLFormElement) {
    const values = Object.fromEntries(new FormData(form)) as { q: string; partition?: string };
    if (mode === "time") values.q = String(Date.parse(values.q));
    if (values.q === q && (values.partition ?? partition) === partition) search();
    else setParameters({ mode, ...values });
  }

  async function ask(body: object, before?: typeof found) {
    const own = ++latest.current;
    setBusy(true);
    setProblem("");
    setFound(before);
    try {
      const page = await call<Found>("POST", url`topics/${name}/search`, body);
      if (own !== latest.current) return;
      const records = [...(before?.records ?? []), ...page.records].slice(-FOUND_RECORDS);
      setFound({ ...page, records, all: (before?.all ?? 0) + page.records.length, command: before?.command ?? page.command });
    } catch (error) {
      if (own !== latest.current) return;
      setProblem(sentence((error as Error).message));
    }
    setBusy(false);
  }

  return (
    <>
      <form
        ref={form}
        class="row even bottom"
        onSubmit={(event) => {
          event.preventDefault();
          if (!isBusy) submit(event.currentTarget);
        }}
      >
        <Fields mode={mode} q={q ?? ""} partition={partition} />
        <button class="primary" aria-disabled={isBusy}>
          {isBusy ? "Searching\u2026" : "Find"}
        </button>
      </form>
      {problem && <Note tone="bad">{problem}</Note>}
      {found && (
        <>
          <Note tone={found.notes.length > 0 ? "warn" : found.complete ? "good" : found.reason === "page is full" ? "plain" : "warn"}>
            <strong>{count(found.all, "record")}.</strong> {coverage(found)}
            {found.notes.map((it) => ` ${it}`)}
            {found.all > found.records.length && ` The list has the last ${FOUND_RECORDS}.`}
          </Note>
          {found.hints.map((it) => (
            <Note tone="plain">{it}</Note>
          ))}
          <Failures lines={found.failures} />
          <RecordList records={found.records} />
          {found.next && (
            <button aria-disabled={isBusy} onClick={() => isBusy || ask({ next: found.next }, found)}>
              Search on
            </button>
          )}
          <CommandLine text={found.command ?? ""} />
        </>
      )}
    </>
  );
}

function Fields({ mode, q, partition }: { mode: Mode; q: string; partition: string }) {
  if (mode === "offset") {
    return (
      <>
        <Field name="Partition">
          <input name="partition" type="number" min="0" defaultValue={partition} required />
        </Field>
        <Field name="Offset">
          <input name="q" defaultValue={q} type="number" min="0" required />
        </Field>
      </>
    );
  }
  if (mode === "time") {
    return (
      <Field name="Time" hint={`in ${ZONE}`}>
        <input name="q" defaultValue={q && localTime(Number(q))} type="datetime-local" step="1" required />
      </Field>
    );
  }
  return (
    <Field name={mode === "key" ? "Key" : "Query"} hint={mode === "key" ? "" : 'words, "a phrase", customer.id:4711, total:>100, AND, OR, NOT'}>
      <input name="q" defaultValue={q} type="search" autocomplete="off" spellcheck={false} required={mode === "key"} />
    </Field>
  );
}

function query(mode: Mode, text: string, partition: string): string {
  if (mode === "key") return `_key:"${text.replace(/["\\]/g, "\\$&")}"`;
  if (mode === "offset") return `_partition:${partition} _offset:>=${text}`;
  return mode === "time" ? `@timestamp:>=${text}` : text;
}

function coverage(found: Found): string {
  if (found.complete) return `Complete${found.notes.length > 0 ? ", with exceptions" : ""}: ${number(found.partitions)} of ${count(found.partitions, "partition")}.`;
  const percent = Math.floor((100 * found.offsets_searched) / Math.max(found.offsets, 1));
  const partitions = `${number(found.partitions_complete)} of ${count(found.partitions, "partition")}`;
  return `Not complete (${found.reason}): ${percent} % of ${count(found.offsets, "offset")} are searched, and ${partitions} to the end.`;
}

const waiting = (offsets: number) => offsets > 0 && ` An open transaction hides ${count(offsets, "offset")} until it ends.`;

const Failures = ({ lines }: { lines: string[] }) =>
  lines.length === 0 ? null : (
    <Note tone="warn">
      {lines.map((line) => (
        <p>{line}</p>
      ))}
    </Note>
  );
