// Static sites: their versions and routes, rollback and removal.

import { button, card, empty, facts, loaded, pageHeader, prose, ruleLink, tag, time } from "../components/basics.js";
import { openForm, showToast } from "../components/overlays.js";
import { siteLink } from "../components/route-table.js";
import { paged } from "../components/table.js";
import { call, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { author, bytes, counted } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { mayReadAll, mayWrite } from "../lib/session.js";

const PREFIX = "com.roo.site:";

/** @param {Api.SiteVersion | null} version */
function versionText(version) {
  if (!version) return null;
  const { id, files, size, published, by } = version;
  return [
    tag(id.slice(0, 12)),
    ` ${counted(files, "file")}, ${bytes(size)}`,
    h("p.hint", time(published), ` by ${author(by)}`),
  ];
}

/** The route, with a link to what it serves. @param {Api.Route} route */
function routeItem(route) {
  return h("li.spread", ruleLink(route.rule), siteLink(route, "Open"));
}

/** @param {Api.Site} site @param {boolean} isServed */
function actions({ name, previous }, isServed) {
  if (!mayWrite(`${PREFIX}${name}:`)) return null;
  const rollBack = () =>
    openForm({
      title: `Roll back ${name}`,
      action: "Roll back",
      fields: () => [
        h("p", "All nodes serve this version at once. A second rollback undoes it."),
        h("div", versionText(previous)),
      ],
      submit: async () => {
        await call("POST", url`/roo/v1/sites/${name}/rollback`);
        showToast("ok", `Rolled back ${name}`);
      },
    });
  const remove = () =>
    openForm({
      title: `Remove the site ${name}`,
      action: "Remove",
      isDestructive: true,
      fields: () =>
        h("p", "Its files cannot be restored.", isServed && " Its routes respond with 503 until you publish it again."),
      submit: async () => {
        await call("DELETE", url`/roo/v1/sites/${name}?force=${isServed}`);
        showToast("ok", `Removed the site ${name}`);
      },
    });
  return h(
    "div.actions",
    previous && button("Roll back", rollBack),
    button("Remove", remove, { class: "destructive" }),
  );
}

/** @param {Api.Site} site @param {Api.Route[]} allRoutes */
function siteCard(site, allRoutes) {
  const routes = allRoutes.filter(({ to }) => to?.includes(`site:${site.name}`));
  const none = h("span.muted", prose(`None. Add a route to \`site:${site.name}\`.`));
  const body = facts([
    ["Routes", routes.length ? h("ul", routes.map(routeItem)) : none],
    ["Current version", versionText(site.current) ?? "The first upload has not finished"],
    ["Previous version", versionText(site.previous)],
  ]);
  return card(site.name, body, actions(site, routes.length > 0));
}

export function sitesPage() {
  /** @type {import("../lib/resources.js").Resource<Api.Sites>} */
  const resource = use("/roo/v1/sites");
  const routes = use("/roo/v1/routes?traffic=1&search=site:", { every: 5 }).data ?? [];
  const { data } = resource;
  const cards = (/** @type {Api.Site[]} */ sites) =>
    h(
      "div.columns.even",
      sites.map((site) => siteCard(site, routes)),
    );
  const nothing = mayReadAll(PREFIX)
    ? empty("No static sites yet", "Publish a directory with `roo site publish NAME DIR`.")
    : empty("No sites in your token's scope", `A token needs to read \`${PREFIX}\` to see all sites.`);
  return [
    pageHeader(
      "Sites",
      data &&
        `${counted(data.sites.length, "static site")} · ${bytes(data.stored_bytes)} of ${bytes(data.bytes_max)} used`,
    ),
    loaded(resource, ({ sites }) => (sites.length ? paged(sites, cards) : h("div.card", nothing))),
  ];
}
