// The data of the charts: the points of the chosen time range, with its deployments, route changes and problems.

import { url } from "./api.js";
import { imageChange } from "./format.js";
import { use } from "./resources.js";
import { param } from "./router.js";

/** @import { Resource } from "./resources.js" */
/** @typedef {{time: number, seconds: number, missing: number} & Api.Totals} Point `seconds` were recorded, 0 in a gap */
/** @typedef {{from: number, to: number, text: string, tone?: string}} Mark the indexes of its first and last point */
/**
 * @typedef {object} Timeline
 * @property {Point[]} points
 * @property {boolean} isShortened whether the figures begin within the chosen range
 * @property {Point} summary
 * @property {string} period what the summary covers
 * @property {number} step
 * @property {Mark[]} changes
 * @property {Mark[]} deployments
 * @property {Mark[]} rollbacks
 * @property {Mark[]} problems
 * @property {Api.Figures} figures
 */

/** The URL parameter, the label and the seconds. @type {[string, string, number][]} */
export const RANGES = [
  ["15m", "15 min", 900],
  ["", "1 hour", 3600],
  ["24h", "24 hours", 86_400],
  ["7d", "7 days", 7 * 86_400],
  ["30d", "30 days", 30 * 86_400],
];

const LIVE_SECONDS = 3600;
const LIVE_POINTS_MAX = 120;
/** A line needs two points. */
const POINTS_MIN = 2;
const SUMS = /** @type {const} */ (["seconds", "requests", "errors", "client_errors", "received_bytes", "sent_bytes"]);
const PERCENTILES = /** @type {const} */ (["p50_ms", "p99_ms"]);
const NO_TRAFFIC = { requests: 0, errors: 0, client_errors: 0, received_bytes: 0, sent_bytes: 0 };

function range() {
  const [, label, seconds] = RANGES.find(([name]) => name === param("range")) ?? RANGES[1];
  return { label, seconds, isLive: seconds <= LIVE_SECONDS };
}

/** @param {string} rule empty for all routes @returns {Resource<Api.TrafficHistory>} */
export function useTrafficHistory(rule) {
  return use(url`/roo/v1/traffic-history?since=${range().seconds}s&rule=${rule}&exact=${rule ? 1 : 0}`, { every: 30 });
}

/** @param {string} rule @returns {Resource<Api.RouteDeployments>} */
export function useRouteDeployments(rule) {
  return use(url`/roo/v1/deployments/${rule}`, { every: 5 });
}

/** Newest first. @param {string} rule empty for all routes @returns {Api.Deployment[]} */
export function useDeployments(rule) {
  if (rule) return useRouteDeployments(rule).data?.deployments ?? [];
  return use("/roo/v1/deployments?limit=1000", { stored: true, every: 5 }).data ?? [];
}

/** @param {string} rule empty for all routes @param {Api.Version[]} latest changes @returns {Resource<Timeline>} */
export function useTimeline(rule, latest) {
  const { label, seconds, isLive } = range();
  const history = useTrafficHistory(rule);
  /** @type {Resource<Api.Traffic | Api.TrafficHistory>} */
  const { data, error } = isLive ? use(rule ? url`/roo/v1/traffic/${rule}` : "/roo/v1/traffic") : history;
  /** @type {Api.Version[]} */
  const versions = (!rule && !isLive && use("/roo/v1/history?limit=1000", { stored: true, every: 60 }).data) || latest;
  const deployed = useDeployments(rule);
  if (!data) return { error };
  // The charts begin with the first figures, so that a new node fills them.
  const span = Math.min(seconds, data.step * (data.series.seconds.length - firstRecorded(data.series.seconds)));
  const step = data.step * (isLive ? Math.ceil(span / LIVE_POINTS_MAX / data.step) : 1);
  const inRange = toPoints(data, step).slice(-Math.floor(seconds / step) - 1);
  const points = inRange.slice(firstRecorded(inRange.map((point) => point.seconds)));
  const covered = isLive ? data.series.seconds.slice(-seconds / data.step) : data.series.seconds;
  const recorded = covered.reduce((sum, part) => sum + part);
  const index = (/** @type {number} */ time) => Math.min(points.length - 1, Math.floor((time - points[0].time) / step));
  const mark = (/** @type {number} */ start, /** @type {number} */ end, /** @type {string} */ text, tone = "") =>
    index(end) >= 0 ? [{ from: Math.max(0, index(start)), to: index(end), text, tone }] : [];
  const changes = versions.flatMap((change) => {
    const time = Date.parse(change.time ?? "") / 1000;
    return mark(time, time, `${change.rule} ${change.action}`);
  });
  const [deployments, rollbacks] = [false, true].map((isRollback) =>
    deployed
      .filter((it) => it.rollback === isRollback)
      .flatMap((it) => mark(it.time, it.time, `${it.service}: ${imageChange(it)}`)),
  );
  // One name without a certificate says little about the traffic of all routes.
  const marked = history.data?.problems.filter(({ check }) => rule || check !== "certificate") ?? [];
  const problems = marked.flatMap((it) => mark(it.start, it.end, it.message, it.severity));
  const summary = { ...totalsOf(data, seconds), time: data.now, seconds: Math.max(1, recorded), missing: 0 };
  const isShortened = points.length < inRange.length;
  const marks = { changes, deployments, rollbacks, problems };
  return { data: { points, isShortened, summary, period: label, step, ...marks, figures: data } };
}

/** The totals of the chosen range. @param {Api.Traffic | Api.TrafficHistory} data @param {number} seconds */
function totalsOf(data, seconds) {
  if ("total" in data) return data.total;
  return seconds < LIVE_SECONDS ? data.quarter_hour : data.hour;
}

/** Where a chart begins. @param {number[]} seconds recorded in each point */
function firstRecorded(seconds) {
  const first = seconds.findIndex(Boolean);
  return Math.max(0, Math.min(first < 0 ? seconds.length : first, seconds.length - POINTS_MIN));
}

/**
 * Merges the API's steps into longer ones. Counts add up; of the percentiles the highest is kept.
 * @param {Api.Figures} figures
 * @param {number} step in seconds
 */
function toPoints({ series, start, step: sourceStep, now }, step) {
  /** @type {Point[]} */
  const points = [];
  // The first seconds of a step would draw a drop or a spike, so they count to the one before.
  const last = now - Math.min(step / 2, 30);
  series.requests.forEach((_, index) => {
    const time = Math.floor(Math.min(last, start + index * sourceStep) / step) * step;
    if (points.at(-1)?.time !== time) {
      points.push({ time, seconds: 0, missing: 0, p50_ms: null, p99_ms: null, ...NO_TRAFFIC });
    }
    const point = points[points.length - 1];
    for (const name of SUMS) point[name] += series[name][index];
    if (start + index * sourceStep <= now - 5) point.missing = Math.max(point.missing, series.missing_nodes[index]);
    for (const name of PERCENTILES) {
      const value = series[name][index];
      if (value !== null) point[name] = Math.max(value, point[name] ?? 0);
    }
  });
  return points;
}
