// Adds or edits a route.

import { explainConflict, openEditor } from "../forms/editor.js";
import { call, ROUTE_PREFIX, url } from "../lib/api.js";
import { parseRule } from "../lib/format.js";
import { href } from "../lib/router.js";
import { showToast } from "./overlays.js";

/** @param {string} rule */
function transportOf(rule) {
  const { scheme } = parseRule(rule);
  return scheme === "tcp" || scheme === "udp" ? scheme : "http";
}

/** @param {string} rule @param {unknown} body @param {boolean} isConfirmed @param {Api.RouteDetails} [route] */
async function write(rule, body, isConfirmed, route) {
  const path = url`/roo/v1/kv/${ROUTE_PREFIX + rule}`;
  // The condition keeps this from overwriting what somebody else wrote.
  const query = new URLSearchParams({ prev_revision: String(route?.revision ?? 0) });
  if (isConfirmed) query.set("confirm", "true");
  try {
    // A write without the lease would make the route permanent.
    const lease = route && (await call("GET", path)).headers.get("X-Roo-Lease");
    if (lease) query.set("lease", lease);
    await call("PUT", `${path}?${query}`, { body });
  } catch (error) {
    throw explainConflict(error, "route", !route);
  }
  showToast("ok", `${route ? "Saved" : "Added"} ${rule}`);
  if (!route) location.hash = href("routes", rule);
}

/** @param {Api.RouteDetails} [route] the route to edit; without it, a new one is added */
export function openRouteEditor(route) {
  const set = /^apply:(.*)/.exec(route?.source ?? "")?.[1];
  openEditor({
    noun: "route",
    stored: route && { name: route.rule, document: route.route ?? {} },
    nameField: {
      label: "Host and path",
      help: "Such as `shop.example`, `*.shop.example`, `shop.example/api`, `shop.example:http` or `*:5432:tcp`.",
      placeholder: "shop.example",
    },
    dryRun: (rule) => url`/roo/v1/validate/${rule}`,
    has: (field, rule) => field.transports.includes(transportOf(rule)),
    destination: (rule) => (transportOf(rule) === "http" ? "http://web:80" : `${transportOf(rule)}://db:5432`),
    note: set && `This route belongs to the set \`${set}\`. Change its file too, or the next apply reverts this.`,
    write: (rule, body, isConfirmed) => write(rule, body, isConfirmed, route),
  });
}
