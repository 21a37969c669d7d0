// Charts of requests, errors, latency and bytes. They share one cursor, and mark deployments, route changes, problems and gaps.

import { h } from "../lib/dom.js";
import { bytes, clock, compact, count, counted, day, isFew, latency, NONE, percent } from "../lib/format.js";
import { href } from "../lib/router.js";
import { RANGES, useTimeline } from "../lib/timeline.js";
import { loaded, segmented } from "./basics.js";

/** @import { Mark, Point, Timeline } from "../lib/timeline.js" */
/** @typedef {{name: string, color: string, value: (point: Point) => number | null, isFilled?: boolean}} Line */
/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} unit of the headline, which is the value of the first line
 * @property {(value: number) => string} format
 * @property {number} floor the smallest maximum of the axis
 * @property {number} [base] the factor between its units
 * @property {Line[]} lines
 */

const MARKS_SHOWN = 3;
/** The time axis shows days from the first of these lengths in seconds, and seconds below the second. */
const [DAYS_FROM, SECONDS_BELOW] = [3 * 86_400, 300];
/** @type {Record<string, string>} */
const LEGEND = {
  deployment: "Deployment",
  rollback: "Rollback",
  problem: "Problem",
  gap: "Missing figures",
  change: "Route change",
};

const share = (/** @type {number} */ part, /** @type {number} */ total) => (total ? (100 * part) / total : null);

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Requests",
    unit: "per second",
    format: compact,
    floor: 0.1,
    lines: [{ name: "requests", color: "blue", value: (point) => point.requests / point.seconds, isFilled: true }],
  },
  {
    title: "Errors",
    unit: "5xx",
    format: (value) => percent(value, 100),
    floor: 1,
    lines: [
      { name: "5xx", color: "red", value: (point) => share(point.errors, point.requests), isFilled: true },
      { name: "4xx", color: "grey", value: (point) => share(point.client_errors, point.requests) },
    ],
  },
  {
    title: "Latency",
    unit: "p99",
    format: latency,
    floor: 1,
    lines: [
      { name: "p99", color: "violet", value: (point) => point.p99_ms },
      { name: "p50", color: "teal", value: (point) => point.p50_ms, isFilled: true },
    ],
  },
  {
    title: "Bandwidth",
    unit: "sent",
    format: (value) => `${bytes(Math.round(value))}/s`,
    floor: 100,
    base: 1024,
    lines: [
      { name: "sent", color: "blue", value: (point) => point.sent_bytes / point.seconds, isFilled: true },
      { name: "received", color: "teal", value: (point) => point.received_bytes / point.seconds },
    ],
  },
];

/** The time under the pointer or the keyboard cursor, in seconds. @type {number | null} */
let cursor = null;

export function rangePicker() {
  const options = RANGES.map(([name, label]) => [name, label]);
  return segmented("Time range", "range", options);
}

/** @param {string} rule empty for all routes @param {Api.Version[]} changes */
export function trafficCharts(rule, changes = []) {
  return loaded(useTimeline(rule, changes), (timeline) => {
    const index = timeline.points.findIndex((point) => point.time === cursor);
    const gaps = gapsIn(timeline.points);
    const charts = CHARTS.map((chart) => chartView(chart, timeline, gaps, index, rule));
    const { nodes, complete } = timeline.figures;
    const notes = [
      nodes.missing.length > 0 &&
        `Without the traffic of ${counted(nodes.missing.length, "node")} that did not respond.`,
      !complete && "Only the busiest routes were counted, so figures for one route may be too low.",
    ].filter(Boolean);
    const footnote = notes.length > 0 && h("p.footnote", notes.join(" "));
    return h("div", h("div.charts", charts), caption(timeline, gaps, index), footnote);
  });
}

/** The runs of points that lack a node's figures, after the first figures. @param {Point[]} points */
function gapsIn(points) {
  /** @type {Mark[]} */
  const gaps = [];
  const first = points.findIndex((point) => point.seconds);
  points.forEach(({ seconds, missing }, index) => {
    if (first < 0 || index < first || (seconds && !missing)) return;
    const text = seconds ? `figures of ${counted(missing, "node")} are missing` : "no figures from any node";
    const last = gaps.at(-1);
    if (last?.to === index - 1 && last.text === text) last.to = index;
    else gaps.push({ from: index, to: index, text });
  });
  return gaps;
}

/** The marks at the cursor, or else their legend. @param {Timeline} timeline @param {Mark[]} gaps @param {number} index */
function caption({ points, isShortened, changes, deployments, rollbacks, problems }, gaps, index) {
  const reach = points.length / 100;
  const isNear = (/** @type {Mark} */ { from, to }) => index >= 0 && from - reach <= index && index <= to + reach;
  const byKind = { deployment: deployments, rollback: rollbacks, problem: problems, gap: gaps, change: changes };
  const kinds = Object.entries(byKind).filter(([, marks]) => marks.length);
  const near = kinds.flatMap(([kind, marks]) => marks.filter(isNear).map(({ text }) => [kind, text]));
  const items = near.length ? near.slice(0, MARKS_SHOWN) : kinds.map(([kind]) => [kind, LEGEND[kind]]);
  const first = points.find((point) => point.seconds);
  return h(
    "p.footnote.marks",
    items.map(([kind, text]) => h("span", { class: kind }, text)),
    near.length > MARKS_SHOWN && h("span", `and ${near.length - MARKS_SHOWN} more`),
    !near.length && first && isShortened && h("span", `No figures before ${moment(first.time)}`),
  );
}

/** @param {number} time in seconds */
function moment(time) {
  return `${day(time * 1000)}, ${clock(time * 1000)}`;
}

/**
 * @param {Chart} chart
 * @param {Timeline} timeline
 * @param {Mark[]} gaps
 * @param {number} index of the cursor, or -1
 * @param {string} rule empty for all routes
 */
function chartView({ title, unit, format, floor, lines, base = 1000 }, timeline, gaps, index, rule) {
  const { points, summary, period, step, changes, deployments, rollbacks, problems } = timeline;
  const shown = points[index] ?? summary;
  const measure = (/** @type {Line} */ line, /** @type {Point} */ point) => (point.seconds ? line.value(point) : null);
  const text = (/** @type {Line} */ line) => {
    const value = measure(line, shown);
    return value === null ? NONE : format(value);
  };
  const max = roundUp(Math.max(floor, ...lines.flatMap((line) => points.map((it) => measure(line, it) ?? 0))), base);
  const position = (/** @type {number} */ at) => Math.max(0, Math.min(100, (100 * at) / (points.length - 1)));
  const left = (/** @type {number} */ at) => ({ left: `${position(at)}%` });
  const band = (/** @type {Mark} */ { from, to }) => ({ ...left(from - 0.5), right: `${100 - position(to + 0.5)}%` });
  const markers = (/** @type {Mark[]} */ marks, kind = "") =>
    [...new Set(marks.map((mark) => mark.from))].map((at) => h("span.marker", { class: kind, style: left(at) }));
  const paths = lines.toReversed().flatMap((line) => {
    const complete = points.map((point) => (point.missing ? null : measure(line, point)));
    const partial = points.map((point) => (point.missing ? measure(line, point) : null));
    return [...linePaths(complete, max, line), ...linePaths(partial, max, { color: `${line.color} partial` })];
  });
  const tick = (/** @type {number} */ level) => h("span", format(max * level), title === "Requests" && "/s");
  const isCount = title === "Requests" && index < 0 && (step > 60 || isFew(summary.requests, summary.seconds));
  const [value, name] = isCount ? [count(summary.requests), "in total"] : [text(lines[0]), unit];
  const open = title === "Errors" ? () => listErrors(rule, timeline) : undefined;
  const label = `${title}: ${value} ${name}. The arrow keys move through time.${open ? " Enter lists the errors." : ""}`;
  const time = step > 60 ? moment(shown.time) : clock(shown.time * 1000, true);
  return h(
    "section.card.chart",
    { "aria-label": title },
    h("header", h("h2", title), h("span.muted", index < 0 ? `last ${period}` : time)),
    h(
      "p.headline",
      h("strong", value),
      h("span.legend", { class: lines[0].color }, name),
      lines.slice(1).map((line) => h("span.legend.other", { class: line.color }, `${line.name} ${text(line)}`)),
    ),
    h(
      "div.plot",
      { tabindex: 0, role: "img", "aria-label": label, class: open && "opens", ...cursorHandlers(points, index, open) },
      [1, 0.5].map((level) => h("span.gridline", { style: { bottom: `${level * 100}%` } }, tick(level))),
      h(
        "div",
        gaps.map((gap) => h("span.gap", { style: band(gap) })),
        problems.map((problem) => h("span.problem", { class: problem.tone, style: band(problem) })),
        markers(changes),
        markers(deployments, "deployment"),
        markers(rollbacks, "rollback"),
      ),
      h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, paths),
      index >= 0 && h("span.cursor", { style: left(index) }),
    ),
    timeAxis(points, step),
  );
}

/** @param {Point[]} points @param {number} step in seconds */
function timeAxis(points, step) {
  const span = step * (points.length - 1);
  const format = (/** @type {number} */ time) => (span > DAYS_FROM ? day(time) : clock(time, span < SECONDS_BELOW));
  const labels = [0, 1, 2].map((third) => format((points[0].time + (third * span) / 3) * 1000));
  return h(
    "div.axis",
    [...labels, "now"].map((label) => h("span", label)),
  );
}

/** Opens the 5xx responses around the cursor, or without one those of the whole chart. @param {string} rule @param {Timeline} timeline */
function listErrors(rule, { points, step }) {
  const index = points.findIndex((point) => point.time === cursor);
  // A point can be narrower than a pixel, so a click includes its neighbours.
  const reach = Math.floor(points.length / 50);
  const first = points[Math.max(0, index - reach)];
  const isUpToNow = index < 0 || index + reach >= points.length - 1;
  const text = (/** @type {number} */ seconds) => new Date(seconds * 1000).toISOString();
  const until = isUpToNow ? "" : text(points[index + reach].time + step);
  cursor = null;
  location.hash = href("traffic", "", { rule, status: "5xx", since: text(first.time), until });
}

/** @param {Point[]} points @param {number} index the point under the cursor, or -1 @param {() => void} [open] */
function cursorHandlers(points, index, open) {
  const last = points.length - 1;
  const moveTo = (/** @type {number} */ to) => {
    cursor = points[Math.max(0, Math.min(last, Math.round(to)))].time;
  };
  const clear = () => {
    cursor = null;
  };
  const point = (/** @type {PointerEvent & {currentTarget: Element}} */ event) => {
    const box = event.currentTarget.getBoundingClientRect();
    moveTo(((event.clientX - box.left) / box.width) * last);
  };
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step) moveTo(index < 0 ? last : index + step * (event.shiftKey ? 10 : 1));
    if (event.key === "Enter") open?.();
  };
  // A finger leaves the chart before its click, which has cleared the cursor.
  const onclick = (/** @type {PointerEvent & {currentTarget: Element}} */ event) => {
    if (!open) return;
    point(event);
    open();
  };
  return { onpointermove: point, onpointerdown: point, onpointerleave: clear, onblur: clear, onkeydown, onclick };
}

/** A round maximum for an axis. @param {number} value @param {number} base @returns {number} */
function roundUp(value, base) {
  if (value > 800) return base * roundUp(value / base, base);
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 3, 4, 6, 8].find((factor) => factor * power >= value) ?? 10);
}

/**
 * A line with its area in a 100 by 100 box. It has gaps where values are missing.
 * @param {(number | null)[]} values
 * @param {number} max
 * @param {{color: string, isFilled?: boolean}} style
 */
function linePaths(values, max, { color, isFilled }) {
  let [line, area] = ["", ""];
  values.forEach((value, index) => {
    if (value === null) return;
    const [x, y] = [(100 * index) / (values.length - 1), 100 - (100 * value) / max].map((part) => part.toFixed(2));
    const [isFirst, isLast] = [index - 1, index + 1].map((neighbour) => (values[neighbour] ?? null) === null);
    // `h0` draws a lone point as a dot.
    line += isFirst ? `M${x} ${y}h0` : `L${x} ${y}`;
    area += `${isFirst ? `M${x} 100` : ""}L${x} ${y}${isLast ? "V100z" : ""}`;
  });
  return [isFilled && h("path.area", { class: color, d: area }), h("path.line", { class: color, d: line })];
}

/** The request rate by minute. A minute with few recorded seconds is left out. @param {Api.Spark} traffic */
export function sparkline({ spark, spark_seconds: seconds }) {
  const values = spark.map((requests, index) => (seconds[index] >= 20 ? requests / seconds[index] : null));
  const max = Math.max(...values.map((value) => value ?? 0));
  const paths = linePaths(values, max || 1, { color: max ? "blue" : "grey", isFilled: true });
  return h("svg.sparkline", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, paths);
}
