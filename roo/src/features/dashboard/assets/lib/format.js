// Numbers, times and rules as text.

export const NONE = "–";

const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const small = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });

/** @param {number} value */
export function count(value) {
  return whole.format(value);
}

/** @param {number} value @param {string} noun */
export function counted(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/** Three significant digits at most. @param {number} value */
export function compact(value) {
  if (value > 0 && value < 0.01) return "<0.01";
  return (value < 1 ? small : short).format(value);
}

/** A time of up to a few minutes. @param {number} seconds */
export function duration(seconds) {
  return seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
}

/** Whether a count says more than a rate. @param {number} requests @param {number} seconds */
export function isFew(requests, seconds) {
  return requests < Math.max(seconds, 60);
}

/** A rate per second, or of few requests the count. @param {number} requests @param {number} seconds */
export function rate(requests, seconds) {
  return isFew(requests, seconds) ? `${count(requests)} in ${duration(seconds)}` : `${compact(requests / seconds)}/s`;
}

/** A percentage, or of few requests the count. @param {number} part @param {number} total */
export function portion(part, total) {
  return part && total < 100 ? `${count(part)} of ${count(total)}` : percent(part, total);
}

/** @param {number} part @param {number} total */
export function percent(part, total) {
  if (!total) return NONE;
  const value = (100 * part) / total;
  return `${compact(value >= 0.01 && value < 1 ? Number(value.toFixed(2)) : value)}%`;
}

/** @param {number | null | undefined} value */
export function milliseconds(value) {
  if (value === null || value === undefined) return NONE;
  return value < 999.5 ? `${compact(value)} ms` : `${compact(value / 1000)} s`;
}

/** The node's histogram ends here, so it reports every slower percentile as this value. */
const LATENCY_MS_MAX = 30_000;

/** A percentile of the response times. @param {number | null | undefined} value milliseconds */
export function latency(value) {
  return value === LATENCY_MS_MAX ? `over ${milliseconds(value)}` : milliseconds(value);
}

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${count(Number((value / 1024 ** power).toPrecision(power ? 3 : 4)))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** Such as `3 min ago` or `in 60 days`. @param {string | number} time RFC 3339, or milliseconds since 1970 */
export function relative(time) {
  const seconds = (new Date(time).getTime() - Date.now()) / 1000;
  const size = Math.abs(seconds);
  if (size < 5) return "just now";
  let text = `${count(Math.floor(size / 86_400))} days`;
  if (size < 60) text = `${Math.floor(size)} s`;
  else if (size < 3600) text = `${Math.floor(size / 60)} min`;
  else if (size < 2 * 86_400) text = `${Math.floor(size / 3600)} h`;
  return seconds > 0 ? `in ${text}` : `${text} ago`;
}

/** The local time of day. @param {number} time milliseconds since 1970 */
export function clock(time, withSeconds = false) {
  return new Date(time).toTimeString().slice(0, withSeconds ? 8 : 5);
}

const days = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

/** Such as `Mar 5`. @param {number} time milliseconds since 1970 */
export function day(time) {
  return days.format(time);
}

const dates = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });

/** @param {string | number} time */
export function date(time) {
  return dates.format(new Date(time));
}

/** @param {string} text */
export function capitalized(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Makes control characters and bidirectional overrides visible. @param {string} text */
export function visible(text) {
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (character) =>
    character === "\n" ? "\\n" : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** The parts of `host[:port]:scheme[/path/][;name]`. @param {string} rule */
export function parseRule(rule) {
  const [, authority = rule, scheme = "", path = "", name = ""] =
    /^([^/;]*):(https?|tcp|udp)(\/[^;]*)?(?:;(.*))?$/.exec(rule) ?? [];
  return { authority, host: authority.replace(/:\d+$/, ""), scheme, path, name, isHttp: scheme.startsWith("http") };
}

/** The Docker service or container whose labels wrote a route. @param {unknown} source */
export function labelSource(source) {
  return /^(?:docker|container):(.*)$/s.exec(String(source))?.[1];
}

/** Who did something. The API calls a caller without a token `open`. @param {string} name */
export function author(name) {
  return name === "open" ? "an anonymous user" : name;
}

/** The settings that the API gives in bytes. */
const SIZES = ["max_body_bytes", "buffer.max", "cache.max_body"];
/** @type {[string, number][]} */
const SIZE_UNITS = [
  ["GiB", 2 ** 30],
  ["GB", 1e9],
  ["MiB", 2 ** 20],
  ["MB", 1e6],
  ["KiB", 2 ** 10],
  ["kB", 1e3],
];

/** In the largest unit that needs no rounding, such as `50 MiB`. @param {number} value */
function exactSize(value) {
  const [unit, size] = SIZE_UNITS.find(([, size]) => value > 0 && value % size === 0) ?? ["B", 1];
  return `${count(value / size)} ${unit}`;
}

/** A document as dotted field names with their values. @param {unknown} value @returns {[string, string][]} */
export function flatten(value, name = "") {
  if (Array.isArray(value) && value.length && value.every((item) => typeof item !== "object")) {
    return [[name, value.join(", ")]];
  }
  const fields = value && typeof value === "object" && !Array.isArray(value) ? Object.entries(value) : [];
  if (fields.length) return fields.flatMap(([field, inner]) => flatten(inner, name ? `${name}.${field}` : field));
  if (typeof value === "number" && SIZES.includes(name)) return [[name, exactSize(value)]];
  return name ? [[name, typeof value === "string" ? value : JSON.stringify(value)]] : [];
}

/** Such as `deployed shop:2, replacing shop:1`. @param {Api.Deployment} deployment */
export function imageChange({ rollback, from, to }) {
  if (from === to) return rollback ? `rolled back the settings of ${to}` : `redeployed ${to}`;
  return rollback ? `rolled back from ${from} to ${to}` : `deployed ${to}, replacing ${from}`;
}
