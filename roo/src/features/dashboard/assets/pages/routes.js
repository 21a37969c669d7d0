// The list of routes, by host. The node searches and pages it.

import { button, card, empty, loaded, pageHeader, searchField, segmented } from "../components/basics.js";
import { hostTable } from "../components/host-table.js";
import { icon } from "../components/icons.js";
import { openRouteEditor } from "../components/route-editor.js";
import { stateName } from "../components/route-table.js";
import { offsetPager, PAGE_SIZE, pageNumber } from "../components/table.js";
import { url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { href, param } from "../lib/router.js";
import { mayAddRoutes, mayReadAllRoutes } from "../lib/session.js";

function addButton() {
  return mayAddRoutes() && button([icon("plus"), "Add route"], () => openRouteEditor(), { class: "primary" });
}

export function noRoutes() {
  if (!mayReadAllRoutes()) {
    return empty("No routes in your token's scope", "A token needs to read `com.roo.host:` to see all routes.");
  }
  const advice = "Add one here, run `roo route add HOST URL`, or give a Docker service the label `roo.host`.";
  return empty("No routes yet", advice, addButton());
}

/** The ways to add a route, for the overview of a cluster that has none. */
export function firstRoute() {
  const labels = 'labels:\n  roo.host: shop.example\n  roo.port: "3000"';
  const ways = h(
    "div.first-route",
    h("p", "A route sends the visitors of a host name to your application. Roo gets the certificate."),
    addButton(),
    h("h3", "From a terminal"),
    h("pre", "roo route add shop.example localhost:3000"),
    h("h3", "With labels on a Docker service"),
    h("pre", labels),
  );
  return card("Add your first route", ways);
}

/** Every status of a route, the worst first. */
const STATES = ["closed", "down", "no-certificate", "failing", "degraded", "paused", "sleeping", "idle", "up"];
const FILTERS = [["", "All"], ...STATES.map((state) => [state, stateName(state)])];

export function routesPage() {
  const [search, states] = [param("q").trim(), param("status")];
  const order = url`order=${param("sort") || "rule"}&reverse=${param("reverse") ? 1 : 0}`;
  const page = `${order}&limit=${PAGE_SIZE}&offset=${pageNumber() * PAGE_SIZE}`;
  const routes = use(url`/roo/v1/route-hosts?search=${search}&status=${states}&` + page, { slot: "routes" });
  const total = Number(routes.headers?.get("X-Roo-Total"));
  const summary = `${counted(total, search || states ? "matching host" : "host")} · traffic of the last 5 minutes`;
  const nothing = states ? empty("No route has this status", "Change the filter or the search.") : nothingFound(search);
  const list = loaded(routes, (rows) => [rows.length ? hostTable(rows) : nothing, offsetPager(rows.length, total)]);
  return [
    pageHeader("Routes", routes.headers && summary, addButton()),
    h(
      "div.toolbar",
      searchField("Search by host, destination, service or policy"),
      segmented("Status", "status", FILTERS),
    ),
    h("div.card", list),
  ];
}

/** @param {string} search */
function nothingFound(search) {
  if (!search) return noRoutes();
  const explain = h("a.button", { href: href("explain", "", { url: search }) }, "Explain it as a URL");
  return empty("No route matches", "A wildcard route may still serve this host.", explain);
}
