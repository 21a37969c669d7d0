// Lists of live or recorded requests, and the details of one request.

import { h } from "../lib/dom.js";
import { bytes, clock, count, counted, date, day, milliseconds, NONE } from "../lib/format.js";
import { withParams } from "../lib/router.js";
import { nodeName } from "../pages/nodes.js";
import { facts, notice, status } from "./basics.js";
import { openDialog } from "./overlays.js";
import { table } from "./table.js";

/** Further kinds of requests that the record has left out are summed up. */
const LEFT_OUT_SHOWN = 3;

/** @param {Api.LiveRequest} request */
export function keyOf({ node, time, request_id }) {
  return `${time} ${node} ${request_id}`;
}

/** @param {string} client */
export function clientLink(client) {
  return h("a.mono", { href: withParams({ client }), title: `Show only ${client}` }, client);
}

/** @param {Api.LiveRequest[]} requests */
export function requestTable(requests) {
  return table(requests, keyOf, [
    ["Time", timeCell],
    ["Status", statusOf],
    ["Request", requestCell, "grow wraps-narrow"],
    ["Cause", fullCause, "wide"],
    ["Upstream", (row) => h("span.muted", row.upstream ?? NONE), "limited wider"],
    ["Client", (row) => clientLink(clientOf(row)), "limited wide"],
    ["Duration", (row) => milliseconds(row.duration_ms), "number wide"],
  ]);
}

/** The day is shown unless it is today. @param {Api.LiveRequest} request */
function timeCell(request) {
  const time = Date.parse(request.time);
  return [h("span.muted", clock(time, true)), day(time) !== day(Date.now()) && h("p.hint", day(time))];
}

/** A phone has no columns for the duration and the cause. @param {Api.LiveRequest} request */
function requestCell(request) {
  const props = { type: "button", "aria-haspopup": "dialog", onclick: () => openDetails(request) };
  const summary = [milliseconds(request.duration_ms), fullCause(request)].filter(Boolean).join(" · ");
  return [h("button.disclosure.mono", props, requestLine(request)), h("p.hint.narrow", summary)];
}

/** @param {Api.LiveRequest} request */
function requestLine({ method, host, path }) {
  return `${method || NONE} ${host}${path}`;
}

/** @param {Api.LiveRequest} request */
function statusOf({ status: code, cause }) {
  if (code >= 300 && code < 500) return status(code < 400 ? "ok" : "warning", String(code));
  return status(cause || code >= 500 ? "error" : "ok", String(code));
}

/** @param {Api.LiveRequest} request */
function fullCause({ cause, root_cause }) {
  return root_cause ? `${cause} (${root_cause})` : (cause ?? "");
}

/** The record has only the client's network. @param {Api.LiveRequest} request */
function clientOf({ client, client_bits }) {
  return client_bits === null ? client : `${client}/${client_bits}`;
}

/** @param {Api.LiveRequest} request */
function openDetails(request) {
  const { first_byte_ms, waited_for, wait_ms, cache, cache_reason } = request;
  const view = () =>
    facts([
      ["Request", h("span.mono", requestLine(request))],
      ["Status", statusOf(request)],
      ["Cause", fullCause(request)],
      ["Request ID", h("span.mono", request.request_id)],
      ["Time", date(request.time)],
      ["Route", request.rule ?? "No route"],
      ["Upstream", request.upstream],
      ["Instance", request.instance],
      ["Response began after", first_byte_ms !== null && milliseconds(first_byte_ms)],
      ["Duration", milliseconds(request.duration_ms)],
      ["Waited", waited_for && `${milliseconds(wait_ms)} (${waited_for})`],
      ["Retries", request.retries > 0 && count(request.retries)],
      ["Cache", cache_reason ? `${cache} (${cache_reason})` : cache],
      ["Sent", bytes(request.sent_bytes)],
      ["Client", clientOf(request)],
      ["Node", nodeName(request.node)],
    ]);
  openDialog("Request details", view);
}

/** @param {Api.AnsweringNodes} nodes */
export function missingNodes({ missing }) {
  const names = missing.map(({ id, address }) => `${nodeName(id)} (${address})`).join(", ");
  const subject = missing.length === 1 ? "a node that does not" : "nodes that do not";
  return missing.length > 0 && notice("warning", `The requests of ${subject} answer are missing: ${names}.`);
}

/** Says which requests the record lacks. @param {Api.LiveRequests} response */
export function recordGaps({ warnings, left_out }) {
  const rest = left_out.slice(LEFT_OUT_SHOWN).reduce((sum, requests) => sum + requests.count, 0);
  const lines = [
    ...warnings.map((warning) => `The ${warning}.`),
    ...left_out.slice(0, LEFT_OUT_SHOWN).map(leftOutText),
    rest > 0 && `The record left out ${counted(rest, "request")} of other kinds.`,
  ];
  const paragraphs = lines.filter(Boolean).map((line) => h("p", line));
  return paragraphs.length > 0 && notice("warning", paragraphs);
}

/** @param {Api.LiveRequests["left_out"][number]} requests */
function leftOutText({ rule, status: code, cause, first, last, count: number }) {
  const kind = code ? `${rule ?? "no route"}, ${code}, ${cause ?? "slow"}` : "various routes";
  return `The record left out ${counted(number, "request")} from ${timeText(first)} to ${timeText(last)}: ${kind}.`;
}

/** Such as `Mar 5, 14:30:00`. A duration such as `2h` becomes `2h ago`. @param {string} text */
export function timeText(text) {
  const time = text.includes("T") ? Date.parse(text) : Number.NaN;
  return Number.isNaN(time) ? `${text} ago` : `${day(time)}, ${clock(time, true)}`;
}
