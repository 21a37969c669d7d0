// The service catalog: services, their instances, and the routes that lead to them.

import { card, empty, loaded, pageHeader, searchField, status, tag } from "../components/basics.js";
import { aboutOf, findingList, useAttention } from "../components/findings.js";
import { routeTable } from "../components/route-table.js";
import { PAGE_SIZE, paged, table } from "../components/table.js";
import { url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized, count, counted, NONE, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { href, param } from "../lib/router.js";
import { nodeName } from "./nodes.js";

/** @import { Resource } from "../lib/resources.js" */

/** @param {Api.Service} service */
function state({ up, instances, scale }) {
  if (scale && !up) return status(scale.state === "failed" ? "error" : "info", capitalized(scale.state));
  if (!up) return status("error", "Down");
  return up < instances ? status("warning", "Degraded") : status("ok", "Up");
}

/** The problems of Docker services, or of one. @param {string} [name] */
function problems(name) {
  const findings = useAttention().data?.findings.filter(
    ({ check, subject }) => (aboutOf(check) === "service" || check === "docker") && (!name || subject === name),
  );
  return findings?.length ? card("Needs attention", findingList(findings)) : null;
}

export function servicesPage() {
  /** @type {Resource<Api.Service[]>} */
  const services = use("/roo/v1/services", { every: 3 });
  const search = param("q").trim().toLowerCase();
  const list = loaded(services, (all) => {
    if (!all.length) {
      return empty("No services yet", "Label a Docker service with `roo.host`, or run `roo service add`.");
    }
    const found = all.filter(({ service }) => service.toLowerCase().includes(search));
    return found.length ? paged(found, serviceTable) : empty("No service matches", "Change the search.");
  });
  return [
    pageHeader("Services", services.data && counted(services.data.length, "service")),
    problems(),
    h("div.toolbar", searchField("Search by name")),
    h("div.card", list),
  ];
}

/** @param {Api.Service[]} services */
function serviceTable(services) {
  return table(services, (row) => row.service, [
    ["Service", ({ service }) => h("a", { href: href("services", service) }, service), "grow"],
    ["Status", state],
    ["Nodes", ({ nodes }) => h("span.muted", nodes.map(nodeName).join(", ") || NONE), "grow wide"],
    ["Source", ({ sources }) => sources.flatMap((source) => [tag(source), " "]), "wide"],
    ["Instances up", ({ up, instances }) => `${count(up)} of ${count(instances)}`, "number"],
  ]);
}

/** @param {string} name */
export function servicePage(name) {
  /** @type {Resource<Api.Instance[]>} */
  const instances = use(url`/roo/v1/services/${name}`);
  /** @type {Resource<Api.Route[]>} */
  const routes = use(url`/roo/v1/routes?traffic=1&limit=${PAGE_SIZE}&search=${name}`);
  const list = loaded(instances, (all) =>
    all.length ? paged(all, instanceTable) : empty("No instances", "The service is stopped, asleep or not registered."),
  );
  const related = loaded(routes, (all) =>
    all.length ? routeTable(all) : empty("No route names this service", "Add a route with it as the destination."),
  );
  return [
    pageHeader(name, instances.data && counted(instances.data.length, "instance")),
    problems(name),
    card("Instances", list),
    card("Routes that mention it", related),
  ];
}

/** @param {Api.Instance[]} instances */
function instanceTable(instances) {
  const metadata = (/** @type {Api.Instance} */ instance) =>
    Object.entries(instance.metadata).map(([name, value]) => tag(visible(`${name}=${value}`)));
  return table(instances, (row) => row.id, [
    ["Instance", (row) => row.id, "limited"],
    ["State", (row) => status(row.state === "up" ? "ok" : "warning", capitalized(row.state))],
    ["Address", (row) => h("span.mono", row.address)],
    ["Node", (row) => nodeName(row.node ?? NONE), "wide"],
    ["Metadata", (row) => h("div.tags", metadata(row)), "wrap wide"],
    ["Weight", (row) => row.weight, "number wide"],
  ]);
}
