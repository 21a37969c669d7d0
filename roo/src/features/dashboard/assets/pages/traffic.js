// Live requests of all nodes, the busiest clients, and the busiest or slowest paths.

import {
  button,
  card,
  empty,
  loaded,
  notice,
  pageHeader,
  searchField,
  segmented,
  status,
} from "../components/basics.js";
import { table } from "../components/table.js";
import { url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { clock, count, counted, milliseconds, NONE, portion } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { param, withParams } from "../lib/router.js";
import { isAdmin } from "../lib/session.js";
import { openBanForm } from "./bans.js";

/** @import { Resource } from "../lib/resources.js" */

const REQUESTS_SHOWN = 100;

/** The requests of one filter, newest first. The name identifies the tail on the nodes. */
let tail = newTail("");

/** @param {string} filter */
function newTail(filter) {
  return {
    filter,
    name: Math.random().toString(36).slice(2),
    /** @type {Api.LiveRequest[]} */
    requests: [],
    /** What is shown while the list is paused. @type {Api.LiveRequest[] | null} */
    paused: null,
    dropped: 0,
    /** The latest response that was added. @type {Api.LiveRequests | undefined} */
    response: undefined,
  };
}

/** @param {Api.LiveRequest} request */
function keyOf({ node, time, request_id }) {
  return `${time} ${node} ${request_id}`;
}

/** @param {string} filter */
function useTail(filter) {
  if (tail.filter !== filter) tail = newTail(filter);
  /** @type {Resource<Api.LiveRequests>} */
  const resource = use(`/roo/v1/requests?${filter}&tail=${tail.name}`, { every: 0.5, slot: "tail", consumes: true });
  const { data, isStale } = resource;
  if (data && !isStale && data !== tail.response) {
    // A tail that has expired starts with the recent failures again.
    const all = new Map([...tail.requests, ...data.requests].map((request) => [keyOf(request), request]));
    tail.requests = [...all.values()].sort((a, b) => (a.time < b.time ? 1 : -1)).slice(0, REQUESTS_SHOWN);
    tail.dropped += data.dropped;
    tail.response = data;
  }
  return resource;
}

export function trafficPage() {
  const filter = url`rule=${param("rule")}&status=${param("status")}&client=${param("client")}`;
  const live = useTail(filter + url`&slower_than=${param("slower")}`);
  const sort = url`sort=${param("sort") || "requests"}`;
  /** @type {Resource<Api.Top>} */
  const top = use(`/roo/v1/top?${filter}&${sort}&limit=8`, { every: 3, slot: "top" });
  const missing = top.data?.nodes.missing.length ?? 0;
  const statuses = segmented("Status", "status", [
    ["", "All"],
    ["4xx", "4xx"],
    ["5xx", "5xx"],
  ]);
  const order = segmented("Order", "sort", [
    ["", "Requests"],
    ["time", "Time"],
  ]);
  const durations = segmented("Duration", "slower", [
    ["", "Any"],
    ["1s", "Over 1 s"],
  ]);
  const togglePause = () => Object.assign(tail, { paused: tail.paused ? null : tail.requests });
  const actions = h(
    "div.actions",
    tail.dropped > 0 && h("span.muted", `${count(tail.dropped)} dropped`),
    durations,
    button(tail.paused ? "Resume" : "Pause", togglePause),
  );
  return [
    pageHeader("Traffic", top.data && summary(top.data)),
    missing > 0 && notice("warning", `The requests of ${counted(missing, "node")} are missing.`),
    h("div.toolbar", searchField("Host or route", "rule"), searchField("Client or network", "client"), statuses),
    h(
      "div.columns.even.level",
      card("Top clients", loaded(top, clientTable)),
      card("Top paths", loaded(top, pathTable), order),
    ),
    card("Live requests", loaded(live, requestTable), actions),
  ];
}

/** @param {Api.Top} top */
function summary({ requests, seconds, estimated }) {
  const period = seconds < 90 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
  return `${counted(requests, "request")} in the last ${period}${estimated ? ", estimated from a sample" : ""}`;
}

/** @type {import("../components/table.js").Column<Api.RequestCounts>[]} */
const COUNTS = [
  ["Requests", (row) => count(row.requests), "number"],
  ["4xx", (row) => portion(row.client_errors, row.requests), "number wide"],
  ["5xx", (row) => portion(row.errors, row.requests), "number wide"],
];

/** @param {string} client */
function clientLink(client) {
  return h("a.mono", { href: withParams({ client }), title: `Show only ${client}` }, client);
}

/** @param {Api.Top} top */
function clientTable({ clients }) {
  if (!clients.length) return empty("No clients", "No request of the last five minutes matches.");
  /** @type {import("../components/table.js").Column<Api.Top["clients"][number]>} */
  const ban = [
    "",
    ({ client }) => isAdmin() && button("Ban", () => openBanForm(client), { "aria-label": `Ban ${client}` }),
    "number",
  ];
  return table(clients, (row) => row.client, [["Client", (row) => clientLink(row.client), "grow"], ...COUNTS, ban]);
}

/** @param {Api.Top} top */
function pathTable({ paths }) {
  if (!paths.length) return empty("No paths", "No request of the last five minutes matches.");
  return table(paths, (row) => `${row.rule} ${row.path}`, [
    [
      "Path",
      ({ path, rule }) => [h("span.mono", { title: path }, path || NONE), h("p.hint", rule ?? "No route")],
      "grow",
    ],
    ...COUNTS,
    [
      "Time",
      (row) => h("span", { title: `Longest: ${milliseconds(row.max_ms)}` }, milliseconds(row.mean_ms)),
      "number",
    ],
  ]);
}

function requestTable() {
  const requests = tail.paused ?? tail.requests;
  if (!requests.length) return empty("Waiting for requests", "Recent failures and new requests appear here.");
  const tone = (/** @type {Api.LiveRequest} */ { status, cause }) => {
    if (status >= 300 && status < 500) return status < 400 ? "ok" : "warning";
    return cause || status >= 500 ? "error" : "ok";
  };
  const target = (/** @type {Api.LiveRequest} */ { method, host, path, request_id }) =>
    h("span.mono", { title: `${host}${path}\nRequest ID ${request_id}` }, `${method || NONE} ${host}${path}`);
  return table(requests, keyOf, [
    ["Time", (row) => h("span.muted", clock(Date.parse(row.time), true))],
    ["Status", (row) => status(tone(row), String(row.status))],
    ["Request", (row) => [target(row), h("p.hint.narrow", fullCause(row))], "grow wraps-narrow"],
    ["Cause", fullCause, "wide"],
    ["Upstream", (row) => h("span.muted", row.upstream ?? NONE), "limited wider"],
    ["Client", (row) => clientLink(row.client), "limited wide"],
    ["Duration", (row) => milliseconds(row.duration_ms), "number wide"],
  ]);
}

/** @param {Api.LiveRequest} request */
function fullCause({ cause, root_cause }) {
  return root_cause ? `${cause} (${root_cause})` : (cause ?? "");
}
