// Numbers, sizes and times as people say them.

type Figure = number | null | undefined;

export const NONE = "\u2013";

const whole = (value: number) => value.toFixed(0).replace(/\B(?=(\d{3})+$)/g, ",");
const three = (value: number) => String(Number(value.toPrecision(3)));

export const number = (value: Figure) => (value == null ? NONE : whole(value));

export const rate = (value: Figure) => (value == null ? NONE : (value < 100 ? three : whole)(value));

export const count = (value: number, noun: string) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

export function size(bytes: Figure): string {
  if (bytes == null) return NONE;
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), 5);
  return `${(power ? three : whole)(bytes / 1000 ** power)} ${["B", "kB", "MB", "GB", "TB", "PB"][power]}`;
}

export const speed = (bytes: Figure) => (bytes == null ? NONE : `${size(bytes)}/s`);

export function duration(seconds: Figure): string {
  if (seconds == null) return NONE;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : count(Math.round(seconds / 86_400), "day");
}

/** Until a disk is full. */
export const timeLeft = (days: Figure) => (days == null ? NONE : days > 3650 ? "over 10 years" : duration(days * 86_400));

const two = (value: number) => String(value).padStart(2, "0");

/** In the browser's zone. */
export function clock(ms: number): string {
  const time = new Date(ms);
  return [time.getHours(), time.getMinutes(), time.getSeconds()].map(two).join(":");
}

/** The browser's zone, such as Europe/Berlin. */
export const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** In the browser's zone, as an input of a time takes it. */
export function localTime(ms: number): string {
  const time = new Date(ms);
  return `${time.getFullYear()}-${two(time.getMonth() + 1)}-${two(time.getDate())}T${clock(ms)}`;
}

/** The same with its offset, because commands take a time without one as UTC. A time that the browser can not read stays as it is. */
export function moment(at: number | string): string {
  const time = new Date(at);
  if (Number.isNaN(time.getTime())) return String(at);
  const ahead = -Math.round(time.getTimezoneOffset());
  const offset = `${ahead < 0 ? "-" : "+"}${two(Math.floor(Math.abs(ahead) / 60))}:${two(Math.abs(ahead) % 60)}`;
  return localTime(time.getTime()) + (ahead === 0 ? "Z" : offset);
}

/** Controls, and marks that have no width or change the direction. The joiners stay, because scripts and emoji need them. */
const HIDDEN = /[\p{Cc}\p{Bidi_Control}\u00ad\u200b\u2028\u2029\u2060\ufeff]/gu;
const ESCAPES: Record<string, string> = { "\t": "\\t", "\n": "\\n", "\r": "\\r" };

const code = (letter: string) => letter.charCodeAt(0).toString(16);

/** With escapes for what a reader could not see, in the form that `chronik consume` uses. */
export const visible = (text: string) => text.replace(HIDDEN, (it) => ESCAPES[it] ?? `\\u{${code(it)}}`);

/** The same, but lines and tabs stay. */
export const visibleLines = (text: string) => text.replace(/[^\n\t]+/g, visible);

/** The same for a string of JSON, which stays JSON. */
export const visibleJson = (text: string) => text.replace(HIDDEN, (it) => `\\u${code(it).padStart(4, "0")}`);

export const LANGUAGES: Record<string, string> = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

export const language = (type: string) => (Object.hasOwn(LANGUAGES, type) ? LANGUAGES[type]! : type);

export const sentence = (text: string) => text.charAt(0).toUpperCase() + text.slice(1) + (text.endsWith(".") ? "" : ".");

/** What the value of a time or a size means, by the end of its key. */
export function meaning(key: string, value: string | null): string {
  const figure = Number(value);
  if (!value || Number.isNaN(figure) || !/\.(ms|bytes)$/.test(key)) return "";
  if (figure > 9e18 || (figure === -1 && key.includes("retention"))) return "no limit";
  if (figure < 1000) return "";
  return key.endsWith("ms") ? duration(figure / 1000) : size(figure);
}
