// A list of routes with their health and traffic.

import { h } from "../lib/dom.js";
import { compact, labelSource, milliseconds, NONE, parseRule, percent } from "../lib/format.js";
import { ruleLink, status, tag } from "./basics.js";
import { sparkline } from "./charts.js";
import { icon } from "./icons.js";
import { table } from "./table.js";

/** @typedef {import("./table.js").Column<Api.Route>} Column */

/** The share of 5xx responses from which they are pointed out. */
export const ERROR_SHARE_NOTABLE = 0.01;

/** @param {Api.Route} route @param {Api.Health | undefined} health */
export function routeStatus(route, health) {
  if (route.error) return status("error", "Closed");
  if (route.paused) return status("warning", "Paused");
  switch (health?.state) {
    case "up":
      return status("ok", "Up");
    case "degraded":
      return status("warning", `${health.healthy} of ${health.total} up`);
    case "down":
      return status("error", "Down");
    case "sleeping":
      return status("info", "Sleeping");
    case "none":
      return status("ok", "Active");
    case "unknown":
      return h("span", { title: "No request has reached an instance yet" }, status("info", "Idle"));
    default:
      return status("info", "Unknown");
  }
}

/** A cell that only HTTP routes with requests fill. @param {(traffic: Api.Totals & {seconds: number}) => any} cell */
function measured(cell) {
  return (/** @type {Api.Route} */ { traffic }) => (traffic?.requests ? cell(traffic) : h("span.faint", NONE));
}

/** @param {Api.Route} route */
function name(route) {
  const lock = h("span.faint", { title: "Access is restricted", role: "img" }, icon("lock"));
  return [ruleLink(route.rule), route.protected && [" ", lock]];
}

/** @param {Api.Route} route */
function destination({ to = [] }) {
  const more = to.length > 1 && [" ", tag(`+${to.length - 1}`)];
  return h("span.muted", { title: to.join("\n") }, to[0] ?? NONE, more);
}

/** @param {Api.Route} route */
function source(route) {
  const service = labelSource(route.source);
  return service ? tag(service, { title: `From the labels of ${service}` }) : h("span.muted", route.source);
}

/** @param {Api.Route[]} routes */
export function routeTable(routes, isBrief = false) {
  /** @type {Column[]} */
  const details = [
    ["Destination", destination, "grow wide"],
    ["Source", source, "wider limited"],
  ];
  const errors = (/** @type {Api.Totals} */ traffic) =>
    h(
      "span",
      { class: traffic.errors >= traffic.requests * ERROR_SHARE_NOTABLE ? "bad" : "muted" },
      percent(traffic.errors, traffic.requests),
    );
  return table(routes, (route) => route.rule, [
    ["Route", name, "grow"],
    ["Status", (route) => routeStatus(route, route.health)],
    ...(isBrief ? [] : details),
    ["15 min", ({ rule, traffic }) => traffic && parseRule(rule).isHttp && sparkline(traffic.spark), "wider"],
    ["Req/s", measured((traffic) => compact(traffic.requests / Math.max(1, traffic.seconds))), "number"],
    ["5xx", measured(errors), "number wide"],
    ["p99", measured((traffic) => milliseconds(traffic.p99_ms)), "number wide"],
  ]);
}
