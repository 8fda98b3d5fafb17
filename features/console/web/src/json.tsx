// JSON for people. It stays text throughout, because parsing would round large numbers and drop repeated names.

import type { ComponentChildren } from "preact";
import { visibleJson } from "./format";

/** Deeper levels are not indented further: 16 KiB of brackets would take 64 MB. */
const MOST_LEVELS = 16;

export function isJson(text: string): boolean {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

export function indented(json: string): ComponentChildren {
  const tokens = json.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  let level = 0;
  const newLine = (change: number) => "\n" + "  ".repeat(Math.min((level += change), MOST_LEVELS));
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    if (token === ":") return ": ";
    return <span class={tokens[index + 1] === ":" ? "key" : token[0] === '"' ? "" : "literal"}>{token[0] === '"' ? visibleJson(token) : token}</span>;
  });
}
