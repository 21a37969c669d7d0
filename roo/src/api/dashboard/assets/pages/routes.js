// The list of routes. The node searches and pages it.

import { button, empty, loaded, pageHeader, searchField, segmented } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { openRouteEditor } from "../components/route-editor.js";
import { routeTable } from "../components/route-table.js";
import { headerPager, PAGE_SIZE } from "../components/table.js";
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

export function routesPage() {
  const [search, sort] = [param("q").trim(), param("sort")];
  const position = sort ? url`sort=${sort}` : url`cursor=${param("cursor")}`;
  const routes = use(url`/roo/v1/routes?traffic=1&limit=${PAGE_SIZE}&search=${search}&` + position, { slot: "routes" });
  const total =
    routes.headers && counted(Number(routes.headers.get("X-Roo-Total")), search ? "matching route" : "route");
  const order = segmented("Order", "sort", [
    ["", "Name"],
    ["requests", "Requests"],
    ["errors", "Errors"],
  ]);
  const list = loaded(routes, (rows) => [
    rows.length ? routeTable(rows) : nothingFound(search),
    sort
      ? rows.length === PAGE_SIZE && h("footer.pager.muted", `The ${PAGE_SIZE} routes with the most ${sort}`)
      : headerPager(routes),
  ]);
  return [
    pageHeader("Routes", total && `${total} · traffic of the last 5 minutes`, addButton()),
    h("div.toolbar", searchField("Search by host, destination, service or policy"), order),
    h("div.card", list),
  ];
}

/** @param {string} search */
function nothingFound(search) {
  if (!search) return noRoutes();
  const explain = h("a.button", { href: href("explain", "", { url: search }) }, "Explain it as a URL");
  return empty("No route matches", "A wildcard route may still serve this host.", explain);
}
