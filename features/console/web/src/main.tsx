// The shell: navigation, the login, and what is said of the connection.

import { render } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { currentPath, usePath } from "./address";
import { call, login, NO_ANSWER, type Polled, type Problem, steps, usePoll } from "./api";
import { clock, sentence, ZONE } from "./format";
import { Acls } from "./pages/acls";
import { ClientPage, Clients } from "./pages/clients";
import { type Findings, health, useFindings } from "./pages/findings";
import { GroupPage } from "./pages/group";
import { Groups } from "./pages/groups";
import { History } from "./pages/history";
import { Login } from "./pages/login";
import { Mirrors } from "./pages/mirrors";
import { Nodes } from "./pages/nodes";
import { Overview } from "./pages/overview";
import { Quotas } from "./pages/quotas";
import { NodeSettings } from "./pages/settings";
import { SubjectPage } from "./pages/subject";
import { Subjects } from "./pages/subjects";
import { Tables } from "./pages/tables";
import { Teams } from "./pages/teams";
import { TieredStorage } from "./pages/tiers";
import { TopicPage } from "./pages/topic";
import { Topics } from "./pages/topics";
import { Traffic } from "./pages/traffic";
import { Transactions } from "./pages/transactions";
import { Users } from "./pages/users";
import { Badge, Cautions, CommandLine, Note, Shell, Title } from "./parts";
import type { Session, Status } from "./types";

/** Path, name and icon. */
const SECTIONS = [
  ["", "Overview", "M2 10h4l2-6 4 12 2-6h4"],
  ["topics", "Topics", "M3 5h14M3 10h14M3 15h8"],
  ["schemas", "Schemas", "M7.5 3C5 3 5.5 5 5.5 7S5 10 3 10c2 0 2.5 1 2.5 3s-.5 4 2 4m5-14c2.5 0 2 2 2 4s.5 3 2.5 3c-2 0-2.5 1-2.5 3s.5 4-2 4"],
  ["groups", "Groups", "M7 9a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5zm-5 7a5 4 0 0 1 10 0m2-7a2.5 2.5 0 0 0 0-5m1 8.5c2 .5 3 2 3 3.5"],
  ["transactions", "Transactions", "M3 7h13l-3-3m4 9H4l3 3"],
  ["clients", "Clients", "M3 4h14v9H3zm4 13h6m-3-4v4"],
  ["traffic", "Traffic", "M6 17V3L3 6m11-3v14l3-3"],
  ["nodes", "Nodes", "M3 3h14v6H3zm0 8h14v6H3zm3-5h.1M6 14h.1"],
  ["mirrors", "Mirrors", "M7 7h10v10H7zm6 0V3H3v10h4"],
  ["tiers", "Tiered storage", "M10 3l7 4-7 4-7-4zm-7 9l7 4 7-4"],
  ["tables", "Tables", "M3 4h14v12H3zm0 4h14M8 4v12"],
  ["teams", "Teams", "M3 3h6v6H3zm8 0h6v6h-6zM3 11h6v6H3zm8 0h6v6h-6z"],
  ["access", "Access", "M4 9h12v8H4zm3 0V6a3 3 0 0 1 6 0v3"],
  ["history", "History", "M10 17a7 7 0 1 0 0-14 7 7 0 0 0 0 14zm0-11v4l3 2"],
] as const;
const THEMES = ["system", "light", "dark"];
/** A node that is paused never closes the connection. */
const STATUS_PATIENCE_MS = 8000;
/** How long the first page waits for its data before it shows itself without them. */
const FIRST_PAINT_MS = 300;

function App() {
  const path = usePath();
  const [session, setSession] = useState<Session>({ no_records: null, no_changes: null });
  const [refusal, setRefusal] = useState<Problem>();
  const [user, setUser] = useState("");
  const status = usePoll<Status>(refusal ? undefined : "cluster/status", STATUS_PATIENCE_MS);
  const [told, setTold] = useState<[string, string?, string[]?]>();
  login.onRefused = (problem) => {
    setRefusal(problem);
    setTold(undefined);
  };
  // A message belongs to the page that is shown when it comes. A change may lead to another page first.
  const toldAt = useRef("");
  const tell = (...words: [string, string?, string[]?]) => {
    toldAt.current = currentPath();
    setTold(words);
  };
  useLayoutEffect(() => void (toldAt.current !== currentPath() && setTold(undefined)), [currentPath()]);
  // Any other failure comes again on the page, which has the place for it.
  useEffect(() => void call<Session>("GET", "session").then(setSession, () => {}), [user]);
  const findings = useFindings(refusal ? undefined : status.data);
  const [tone, word] = status.problem && status.problem.status !== 403 ? (["bad", "No answer"] as const) : status.data ? health(status.data, findings) : [];

  function enter(name: string) {
    setUser(name);
    setRefusal(undefined);
  }

  return (
    <Shell.Provider value={{ session, tell }}>
      <header>
        <button class="skip" onClick={() => document.querySelector("h1")?.focus()}>
          Skip to the page
        </button>
        <div class="brand">
          <img src="console/icon.svg" alt="" width="28" height="28" /> Chronik
          <span role="status">{tone && <Badge tone={tone}>{word}</Badge>}</span>
        </div>
        <nav aria-label="Sections">
          {SECTIONS.map(([section, name, icon]) => (
            <a href={`#/${section}`} aria-current={section === path[0] ? "page" : undefined}>
              <svg viewBox="0 0 20 20" aria-hidden="true">
                <path d={icon} />
              </svg>
              {name}
            </a>
          ))}
        </nav>
        <div class="foot">
          {status.data && <span class="dim">Seen from node {status.data.answered_by}</span>}
          <span class="dim">Times in {ZONE}</span>
          {user && <button onClick={() => location.reload()}>Log out {user}</button>}
          <Theme />
          <a href="docs">API</a>
        </div>
      </header>
      <main>
        {status.problem?.status === NO_ANSWER && <Gone status={status} />}
        {refusal ? <Login refusal={refusal} onDone={enter} /> : <Content path={path} status={status} findings={findings} />}
        <div role="status">
          {told && !refusal && (
            <div class="toast">
              <div class="stack">
                {told[0]}
                <Cautions lines={told[2]} />
                {told[1] && <CommandLine text={told[1]} />}
              </div>
              <button onClick={() => setTold(undefined)}>Dismiss</button>
            </div>
          )}
        </div>
      </main>
    </Shell.Provider>
  );
}

function Content({ path: [section, name, tab], status, findings }: { path: string[]; status: Polled<Status>; findings: Findings }) {
  if (section === "") return <Overview status={status} findings={findings} />;
  if (section === "topics") return name ? <TopicPage key={name} name={name} tab={tab ?? ""} status={status.data} /> : <Topics />;
  if (section === "schemas") return name ? <SubjectPage key={name} name={name} version={tab ?? ""} /> : <Subjects />;
  if (section === "groups") return name !== undefined ? <GroupPage key={name} name={name} /> : <Groups />;
  if (section === "clients") return name ? <ClientPage key={name} instance={name} /> : <Clients />;
  if (section === "traffic") return <Traffic />;
  if (section === "transactions") return <Transactions status={status} />;
  if (section === "nodes") return name ? <NodeSettings key={name} id={name} /> : <Nodes status={status} />;
  if (section === "mirrors") return <Mirrors status={status} />;
  if (section === "tiers") return <TieredStorage status={status} />;
  if (section === "teams") return <Teams status={status} />;
  if (section === "tables") return <Tables status={status} />;
  if (section === "access") return name === "acls" ? <Acls /> : name === "quotas" ? <Quotas /> : <Users />;
  if (section === "history") return <History />;
  return <Title text="There is no such page" />;
}

function Gone({ status: { data, at } }: { status: Polled<Status> }) {
  const others = data?.nodes.filter((it) => it.id !== data.answered_by).map((it) => `node ${it.id}`) ?? [];
  return (
    <Note tone="bad">
      <strong>{sentence(`${data ? `node ${data.answered_by}` : "the node"} does not answer`)}</strong> It has served this page.
      {at && ` What you see is from ${clock(at)}.`} The page goes on when the node is back.
      {others.length > 0 && ` The console of ${others.join(" or ")} shows the same cluster.`}
    </Note>
  );
}

function Theme() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "system");
  useEffect(() => void (document.documentElement.dataset["theme"] = theme), [theme]);
  function next() {
    const chosen = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]!;
    localStorage.setItem("theme", chosen);
    setTheme(chosen);
  }
  return <button onClick={next}>Theme: {theme}</button>;
}

// A proxy may serve this page at /kafka. Its requests and links have to stay below that path.
if (!location.pathname.endsWith("/")) history.replaceState(null, "", `${location.origin}${location.pathname}/${location.search}${location.hash}`);

addEventListener("keydown", (event) => {
  const filter = document.querySelector<HTMLElement>("input[type=search]");
  if (event.key !== "/" || !filter || (event.target as Element).closest("input, textarea, select, dialog")) return;
  event.preventDefault();
  filter.focus();
});

// To lay out the page without its data first would delay the page with them.
const app = document.getElementById("app")!;
app.style.display = "none";
steps.onNone = () => app.style.removeProperty("display");
setTimeout(steps.onNone, FIRST_PAINT_MS);
render(<App />, app);
