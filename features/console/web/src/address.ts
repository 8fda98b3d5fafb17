// What a page shows is in its address, as #/PATH?QUERY, so that a copy of the address shows the same.

import { useEffect, useState } from "preact/hooks";

let redraw = () => {};

/** The parts of the path. Its caller is drawn again with each change of the address. */
export function usePath(): string[] {
  const [, setHash] = useState(location.hash);
  redraw = () => setHash(location.hash);
  useEffect(() => {
    addEventListener("hashchange", () => {
      redraw();
      // A link that is gone with its page leaves the focus nowhere.
      setTimeout(() => document.activeElement === document.body && document.querySelector("h1")?.focus(), 50);
    });
    redraw();
  }, []);
  try {
    return path(location.hash).slice(2).split("/").map(decodeURIComponent);
  } catch {
    return [location.hash];
  }
}

export const currentPath = () => path(location.hash);

export const parameters = () => new URLSearchParams(location.hash.slice(path(location.hash).length));

/** Replaces the query. The browser's Back still leads to the page before. */
export function setParameters(values: Record<string, string>) {
  const query = String(new URLSearchParams(values));
  history.replaceState(null, "", path(location.hash) + (query && `?${query}`));
  redraw();
}

/** Filter, order and page of a list, and a function that changes some of them. Any other change leads to the first page. */
export function listView<T extends object>(defaults: T) {
  type View = T & { start: number };
  const all: View = { ...defaults, start: 0 };
  function read(): View {
    const values = Object.entries(all).map(([name, usual]) => {
      const text = parameters().get(name) ?? String(usual);
      return [name, name === "start" ? Math.max(parseInt(text) || 0, 0) : typeof usual === "boolean" ? text === "true" : text];
    });
    return Object.fromEntries(values);
  }
  function change(some: Partial<View>) {
    const unusual = Object.entries({ ...read(), start: 0, ...some }).filter(([name, value]) => value !== all[name as keyof View]);
    setParameters(Object.fromEntries(unusual.map(([name, value]) => [name, String(value)])));
  }
  return [read(), change] as const;
}

const path = (hash: string) => hash.split("?")[0]!;
