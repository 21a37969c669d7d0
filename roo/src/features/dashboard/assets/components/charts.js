// Charts of requests, errors and latency. They share one cursor, and mark the times at which routes changed.

import { h } from "../lib/dom.js";
import { clock, compact, count, counted, milliseconds, NONE, percent } from "../lib/format.js";
import { param } from "../lib/router.js";
import { segmented } from "./basics.js";

/** @typedef {{time: number, rate: number} & Api.Totals} Point `time` is in seconds, `rate` per second */
/** @typedef {{name: string, color: string, value: (point: Point) => number | null, isFilled?: boolean}} Line */
/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} unit of the headline, which is the value of the first line
 * @property {(value: number) => string} format
 * @property {number} floor the smallest maximum of the axis
 * @property {Line[]} lines
 */

const POINTS_MAX = 120;
const COUNTS = /** @type {const} */ (["requests", "errors", "client_errors"]);
const PERCENTILES = /** @type {const} */ (["p50_ms", "p99_ms"]);
const NO_TRAFFIC = { rate: 0, requests: 0, errors: 0, client_errors: 0, p50_ms: null, p99_ms: null };

const share = (/** @type {number} */ part, /** @type {number} */ total) => (total ? (100 * part) / total : null);

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Requests",
    unit: "per second",
    format: compact,
    floor: 0.1,
    lines: [{ name: "requests", color: "blue", value: (point) => point.rate, isFilled: true }],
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
    format: milliseconds,
    floor: 1,
    lines: [
      { name: "p99", color: "violet", value: (point) => point.p99_ms },
      { name: "p50", color: "teal", value: (point) => point.p50_ms, isFilled: true },
    ],
  },
];

/** The time under the pointer or the keyboard cursor, in seconds. @type {number | null} */
let cursor = null;

export function rangePicker() {
  return segmented("Time range", "range", [
    ["15m", "15 min"],
    ["", "1 hour"],
  ]);
}

/** @param {Api.Traffic} traffic @param {Api.Version[]} changes */
export function trafficCharts(traffic, changes = []) {
  const { recent, now } = traffic;
  const range = param("range") === "15m" ? 900 : 3600;
  const step = traffic.step * Math.ceil(range / POINTS_MAX / traffic.step);
  const points = toPoints(traffic, step).slice(-Math.round(range / step));
  const summary = { ...recent, time: now, rate: recent.requests / Math.max(1, traffic.recent_seconds) };
  const markers = changes.flatMap((change) => {
    const at = Date.parse(change.time ?? "") / 1000;
    const index = Math.min(points.length - 1, Math.floor((at - points[0].time) / step));
    return index >= 0 ? [{ index, text: `${change.rule} ${change.action}` }] : [];
  });
  const { missing } = traffic.nodes;
  const gaps = [
    missing.length > 0 && `Without the traffic of ${counted(missing.length, "node")} that did not respond.`,
    !traffic.complete && "Only the busiest routes were counted, so figures for one route may be too low.",
  ].filter(Boolean);
  const charts = CHARTS.map((chart) => chartView(chart, points, summary, markers));
  return h("div", h("div.charts", charts), gaps.length > 0 && h("p.footnote", gaps.join(" ")));
}

/**
 * Merges the API's steps into longer ones. Counts add up; of the percentiles the highest is kept.
 * @param {Api.Traffic} traffic
 * @param {number} step in seconds
 */
function toPoints({ series, start, step: sourceStep, now }, step) {
  /** @type {Point[]} */
  const points = [];
  series.requests.forEach((_, index) => {
    const time = Math.floor((start + index * sourceStep) / step) * step;
    if (points.at(-1)?.time !== time) points.push({ time, ...NO_TRAFFIC });
    const point = points[points.length - 1];
    for (const name of COUNTS) point[name] += series[name][index];
    for (const name of PERCENTILES) {
      const value = series[name][index];
      if (value !== null) point[name] = Math.max(value, point[name] ?? 0);
    }
    point.rate = point.requests / step;
  });
  // The last step is still filling. Alone, its first moments would draw a drop or a spike.
  const [previous, last] = points.slice(-2);
  last.rate = (previous.requests + last.requests) / Math.max(step, now - previous.time);
  return points;
}

/** @param {Chart} chart @param {Point[]} points @param {Point} summary @param {{index: number, text: string}[]} markers */
function chartView({ title, unit, format, floor, lines }, points, summary, markers) {
  const index = points.findIndex((point) => point.time === cursor);
  const shown = points[index] ?? summary;
  const text = (/** @type {Line} */ line) => {
    const value = line.value(shown);
    return value === null ? NONE : format(value);
  };
  const max = roundUp(Math.max(floor, ...lines.flatMap((line) => points.map((point) => line.value(point) ?? 0))));
  const left = (/** @type {number} */ at) => ({ left: `${(100 * at) / (points.length - 1)}%` });
  const marked = markers.find((marker) => index >= 0 && Math.abs(marker.index - index) <= points.length / 100);
  const paths = lines.toReversed().flatMap((line) => linePaths(points.map(line.value), max, line));
  const tick = (/** @type {number} */ level) => h("span", format(max * level), title === "Requests" && "/s");
  // Below one request per second, a count says more than a rate.
  const isCount = title === "Requests" && index < 0 && summary.rate < 1;
  const [value, caption] = isCount ? [count(summary.requests), "in total"] : [text(lines[0]), unit];
  const label = `${title}: ${value} ${caption}. The arrow keys move through time.`;
  return h(
    "section.card.chart",
    { "aria-label": title },
    h("header", h("h2", title), h("span.muted", index < 0 ? "last 5 min" : clock(shown.time * 1000, true))),
    h(
      "p.headline",
      h("strong", value),
      h("span.legend", { class: lines[0].color }, caption),
      lines.slice(1).map((line) => h("span.legend.other", { class: line.color }, `${line.name} ${text(line)}`)),
    ),
    h(
      "div.plot",
      { tabindex: 0, role: "img", "aria-label": label, ...cursorHandlers(points, index) },
      [1, 0.5].map((level) => h("span.gridline", { style: { bottom: `${level * 100}%` } }, tick(level))),
      h(
        "div",
        [...new Set(markers.map((marker) => marker.index))].map((at) => h("span.marker", { style: left(at) })),
      ),
      h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, paths),
      index >= 0 && h("span.cursor", { style: left(index) }),
    ),
    marked ? h("div.axis.change", marked.text) : timeAxis(points),
  );
}

/** @param {Point[]} points */
function timeAxis(points) {
  const labels = [0, 1, 2].map((third) => clock(points[Math.floor((third * points.length) / 3)].time * 1000));
  return h(
    "div.axis",
    [...labels, "now"].map((label) => h("span", label)),
  );
}

/** @param {Point[]} points @param {number} index the point under the cursor, or -1 */
function cursorHandlers(points, index) {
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
  };
  return { onpointermove: point, onpointerdown: point, onpointerleave: clear, onblur: clear, onkeydown };
}

/** A round maximum for an axis. @param {number} value */
function roundUp(value) {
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

/** Requests per minute. The minute that is still filling is left out. @param {number[]} counts */
export function sparkline(counts) {
  const values = counts.slice(0, -1);
  const max = Math.max(0, ...values);
  const paths = linePaths(values, max || 1, { color: max ? "blue" : "grey", isFilled: true });
  return h("svg.sparkline", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, paths);
}
