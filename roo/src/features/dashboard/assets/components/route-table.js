// A list of routes with their health and traffic.

import { url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized, labelSource, latency, NONE, parseRule, portion, rate, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { href } from "../lib/router.js";
import { ruleLink, status, tag } from "./basics.js";
import { sparkline } from "./charts.js";
import { icon } from "./icons.js";
import { table } from "./table.js";

/** @typedef {import("./table.js").Column<Api.Route>} Column */

/** @param {string} state */
export function stateName(state) {
  return capitalized(state.replace("-", " "));
}

/** The node decides the state and its colour. @param {Api.Route | undefined} route */
export function routeStatus(route) {
  if (!route?.status) return status("info", "Checking…");
  const { state, level, cause } = route.status;
  return h("span", { title: cause && capitalized(cause) }, status(level, stateName(state)));
}

/** The list item of one rule, with its status. @param {string} rule @returns {Api.Route | undefined} */
export function useRouteRow(rule) {
  const filter = url`host=${parseRule(rule).host}&search=${rule}&cursor=${rule.slice(0, -1)}`;
  /** @type {Api.Route[] | undefined} */
  const rows = use(`/roo/v1/routes?traffic=1&limit=20&${filter}`).data;
  return rows?.find((row) => row.rule === rule);
}

/** @param {Api.Route | undefined} route */
export function siteLink(route, label = "") {
  const props = { href: route?.url, target: "_blank", rel: "noopener noreferrer", title: `Open ${route?.url}` };
  const arrow = h(
    "svg.icon",
    { viewBox: "0 0 16 16", "aria-hidden": "true" },
    h("path", { d: "M4.5 11.5l7-7M6 4.5h5.5V10" }),
  );
  return Boolean(route?.url) && h(label ? "a.button" : "a.faint", props, label, arrow);
}

/** A cell that only HTTP routes with requests fill. @param {(traffic: Api.Totals & {seconds: number}) => any} cell */
function measured(cell) {
  return (/** @type {Api.Route} */ { traffic }) => (traffic?.requests ? cell(traffic) : h("span.faint", NONE));
}

/** @param {Api.Route} route */
function lock(route) {
  return route.protected && [" ", h("span.faint", { title: "Access is restricted", role: "img" }, icon("lock"))];
}

/** A route below the row of its host. What it matches takes the place of the host. @param {Api.Route} route */
export function nameWithinHost(route) {
  const { authority, host, scheme, path, name, isHttp } = parseRule(route.rule);
  const parts = [path !== "/" && path, route.match && visible(route.match)].filter(Boolean);
  const text = parts.join(" and ") || (isHttp ? "/" : scheme.toUpperCase());
  const tags = [authority.slice(host.length), isHttp && scheme !== "https" && scheme, name].filter(Boolean);
  const link = h(
    "a",
    { href: href("routes", route.rule), title: `${route.rule}\n${text}` },
    h("span.mono", text),
    ...tags.map((label) => [" ", tag(label)]),
  );
  // A narrow screen has no column for the destination.
  return h("div.inner", link, lock(route), h("p.hint.narrow", destination(route)));
}

/** @param {Api.Route} route */
function name(route) {
  const condition = route.match && h("p.hint.mono", { title: route.match }, visible(route.match));
  return [ruleLink(route.rule), lock(route), condition];
}

/** @param {Api.Route} route */
function destination({ to = [], redirect, respond }) {
  if (respond) return h("span.muted", `Respond ${respond}`);
  if (redirect) return h("span.muted", { title: redirect }, `Redirect to ${redirect}`);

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
  const unsorted = routeColumns(isBrief).map(([title, cell, classes]) => [title, cell, classes]);
  return table(routes, (route) => route.rule, unsorted);
}

/** The first column names the route. @returns {Column[]} */
export function routeColumns(isBrief = false) {
  /** @type {Column[]} */
  const details = [
    ["Destination", destination, "grow wide", "destination"],
    ["Source", source, "wider limited", "source"],
  ];
  const errors = (/** @type {Api.Totals} */ traffic) =>
    h("span", { class: !traffic.errors && "muted" }, portion(traffic.errors, traffic.requests));
  return [
    ["Route", name, "grow", "rule"],
    ["Status", routeStatus, "", "status"],
    ...(isBrief ? [] : details),
    ["15 min", ({ rule, traffic }) => traffic && parseRule(rule).isHttp && sparkline(traffic), "wider"],
    ["Requests", measured((traffic) => rate(traffic.requests, traffic.seconds)), "number wide", "requests"],
    ["5xx", measured(errors), "number wide", "errors"],
    ["p99", measured((traffic) => latency(traffic.p99_ms)), "number wide"],
    ["", (route) => siteLink(route), "number"],
  ];
}
