// A list of hosts. The row of a host with several routes opens into those.

import { url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, counted, parseRule } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { nameWithinHost, routeColumns } from "./route-table.js";
import { table } from "./table.js";

/** @import { Child } from "../lib/dom.js" */
/**
 * A host's row shows its main route with the host's traffic and status.
 * @typedef {Api.Route & {group?: Api.RouteHost, isInner?: boolean}} Row
 */

/** The API's limit for a page with traffic. */
const ROUTES_PER_PAGE = 200;

/** For each host that the user has opened or closed, how many pages of its routes are shown. @type {Map<string, number>} */
const shownPages = new Map();

/** @param {Api.RouteHost[]} hosts */
export function hostTable(hosts) {
  // A search for one host needs no further click.
  const pagesOf = (/** @type {Api.RouteHost} */ { host }) => shownPages.get(host) ?? Number(hosts.length === 1);
  const [[, routeName, classes, order], ...others] = routeColumns();
  const name = (/** @type {Row} */ row) => {
    if (row.group) return hostName(row.group, pagesOf(row.group));
    return row.isInner ? nameWithinHost(row) : routeName(row);
  };

  const rows = hosts.flatMap((host) => rowsOf(host, pagesOf(host)));
  return table(rows, (row) => row.group?.host ?? row.rule, [["Host", name, classes, order], ...others]);
}

/** @param {Api.RouteHost} group @param {number} pages @returns {Row[]} */
function rowsOf(group, pages) {
  const { host, routes, main, status, status_rule: rule, traffic } = group;
  if (routes === 1) return [{ ...main, status, traffic }];

  const cause = status.cause && `Route ${rule}: ${status.cause}`;
  /** @type {Row[]} */
  const rows = [{ ...main, status: { ...status, cause }, traffic, group }];
  for (let page = 0; page < pages; page += 1) {
    const path = url`/roo/v1/routes?traffic=1&host=${host}&offset=${page * ROUTES_PER_PAGE}`;
    /** @type {Api.Route[]} */
    const inner = use(path).data ?? [];
    // The TCP and UDP routes of `*` have rows of their own.
    const own = inner.filter((route) => host !== "*" || parseRule(route.rule).isHttp);
    rows.push(...own.map((route) => ({ ...route, isInner: true })));
  }
  return rows;
}

/** @param {Api.RouteHost} group @param {number} pages @returns {Child} */
function hostName({ host, routes }, pages) {
  const show = (/** @type {number} */ number) => () => shownPages.set(host, number);
  const props = { type: "button", "aria-expanded": String(pages > 0), onclick: show(pages ? 0 : 1) };
  const shown = pages * ROUTES_PER_PAGE;
  const more = h("button.tag", { type: "button", onclick: show(pages + 1) }, `${count(shown)} shown; show more`);
  return [
    h("button.disclosure", props, host),
    h("p.hint.inner", counted(routes, "route"), pages > 0 && shown < routes && [" ", more]),
  ];
}
