// Requests to the node that has served this page. There are no others.

import { useLayoutEffect, useState } from "preact/hooks";

/** The status of a request that got no answer. */
export const NO_ANSWER = 0;
export const REFRESH_MS = 3000;
/** For a list in the order of a figure. The nodes are asked about all its items, and its rows move. */
export const SORTED_MS = 10_000;
const RARE_MS = 60_000;
/** Lists that read records, and so take POST. */
const READS = /^groups\/[^/]*\/(waiting|dead-letters)$/;

export class Problem extends Error {
  constructor(
    readonly status: number,
    detail: string,
    /** The schemes of WWW-Authenticate. */
    readonly challenges = "",
  ) {
    super(detail);
  }
}

/** The login lives in this page's memory only: no cookie, no storage. */
export const login = { authorization: "", onRefused: (_problem: Problem) => {} };

export async function call<T>(method: string, path: string, body?: object, signal?: AbortSignal): Promise<T> {
  const headers: Record<string, string> = { "x-requested-with": "console" };
  if (login.authorization) headers["authorization"] = login.authorization;
  if (body) headers["content-type"] = "application/json";
  const doubt = method === "GET" || READS.test(path) || /\/(tail|search|check)$|\/record\?|dry_run/.test(path) ? "" : ". The change may have been made";
  const noAnswer = new Problem(NO_ANSWER, `the node does not answer${doubt}`);
  let response: Response, text: string, answer;
  try {
    // The server gives a change 40 s.
    signal ??= AbortSignal.timeout(60_000);
    response = await fetch(`v1/${withoutDots(path)}`, { method, headers, body: JSON.stringify(body), signal });
    text = await response.text();
  } catch {
    throw noAnswer;
  }
  try {
    answer = JSON.parse(text);
  } catch {
    // With these statuses, a proxy says that it has not reached the node.
    if ([502, 503, 504].includes(response.status)) throw noAnswer;
    const what = `the answer to ${new URL(response.url).pathname} has status ${response.status}, and is no JSON`;
    throw new Problem(response.status, `${what}. A proxy has to forward every path below ${location.pathname}${doubt}`);
  }
  if (response.ok) return answer;
  const challenges = response.headers.get("www-authenticate") ?? "";
  const problem = new Problem(response.status, answer.detail ?? response.statusText, challenges);
  if (response.status === 401) login.onRefused(problem);
  throw problem;
}

/** The browser would drop the names . and .. from a path, so they go into the query: groups/-?group=.. */
const withoutDots = (path: string) => path.replace(/^(group|subject|user|topic)s\/(\.\.?)(\/[^?]*)?(?:\?|$)/, "$1s/-$3?$1=$2&");

/** A path with each value escaped. */
export function url(parts: TemplateStringsArray, ...values: (string | number | boolean)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

/** The steps of `repeat` that are under way, and who is told when the last one ends. */
export const steps = { open: 0, onNone: () => {} };

/** Repeats a step with pauses until the result is called. A hidden page asks nothing. */
export function repeat(step: (signal: AbortSignal) => Promise<void>, pauseMs: number): () => void {
  const ended = new AbortController();
  let timer = 0;
  const turn = async () => {
    steps.open++;
    if (!document.hidden) await step(ended.signal);
    if (--steps.open === 0) steps.onNone();
    if (!ended.signal.aborted) timer = setTimeout(turn, document.hidden ? 500 : pauseMs);
  };
  void turn();
  return () => {
    ended.abort();
    clearTimeout(timer);
  };
}

export interface Polled<T> {
  /** The last answer. It stays while requests fail, unless the thing is gone or forbidden. */
  data?: T;
  /** When that came. */
  at?: number;
  problem?: Problem;
  reload: () => void;
}

/** Without a path nothing is asked. A change of `occasion` ends the pause. */
export function usePoll<T>(path: string | undefined, patienceMs = 30_000, pauseMs = REFRESH_MS, occasion = ""): Polled<T> {
  const [state, setState] = useState<Omit<Polled<T>, "reload">>({});
  const [round, setRound] = useState(0);
  // The first request does not wait for the page to be painted.
  useLayoutEffect(
    () =>
      repeat(async (ended) => {
        if (!path) return;
        try {
          const data = await call<T>(READS.test(path) ? "POST" : "GET", path, READS.test(path) ? {} : undefined, AbortSignal.any([ended, AbortSignal.timeout(patienceMs)]));
          if (!ended.aborted) setState({ data, at: Date.now() });
        } catch (error) {
          const problem = error as Problem;
          if (!ended.aborted) setState((old) => (problem.status === 401 ? {} : [403, 404].includes(problem.status) ? { problem } : { ...old, problem }));
        }
      }, pauseMs),
    [path, round, occasion],
  );
  return { ...state, reload: () => setRound((it) => it + 1) };
}

/** The same for what hardly changes. */
export const useRare = <T>(path: string | undefined, occasion?: string) => usePoll<T>(path, undefined, RARE_MS, occasion);
