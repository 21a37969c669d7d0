// Customer domains: the list by status, and adding and removing one.

import { button, empty, loaded, pageHeader, prose, ruleLink, segmented, status } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { openForm, showToast } from "../components/overlays.js";
import { cursorPager, PAGE_SIZE, table } from "../components/table.js";
import { textField } from "../forms/inputs.js";
import { call, ROUTE_PREFIX, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { param } from "../lib/router.js";
import { mayWriteRoute, mayWriteSome } from "../lib/session.js";

/** @type {Record<string, [import("../components/basics.js").Tone, string]>} */
const STATUSES = {
  ready: ["ok", "Ready"],
  waiting_for_dns: ["warning", "Waiting for DNS"],
  ordering: ["info", "Ordering"],
  failed: ["error", "Failed"],
};

function openDomainForm() {
  const state = { name: "", route: "" };
  openForm({
    title: "Add a customer domain",
    action: "Add domain",
    fields: () => [
      textField(state, "name", "Domain", "Roo orders its certificate once its DNS points here.", {
        required: true,
        placeholder: "shop.customer.example",
      }),
      textField(state, "route", "Route", "The host of the HTTPS route that serves this domain.", {
        required: true,
        placeholder: "app.example",
      }),
    ],
    submit: async () => {
      const name = state.name.trim();
      await call("PUT", url`/roo/v1/domains/${name}`, { body: { route: state.route.trim() } });
      showToast("ok", `Added ${name}`);
    },
  });
}

/** @param {Api.Domain} domain */
function removeButton({ name, route, source }) {
  const again = source === "ask" && " It returns if your application still approves it.";
  const confirm = () =>
    openForm({
      title: `Remove ${name}`,
      action: "Remove",
      isDestructive: true,
      fields: () => h("p", "All nodes stop serving this domain.", again),
      submit: async () => {
        await call("DELETE", url`/roo/v1/domains/${name}`);
        showToast("ok", `Removed ${name}`);
      },
    });
  return mayWriteRoute(`${route}:https`) && button("Remove", confirm, { "aria-label": `Remove ${name}` });
}

/** @param {Api.Domain[]} rows */
function domainTable(rows) {
  return table(rows, (row) => row.name, [
    ["Domain", ({ name, detail }) => [h("strong", name), detail && h("p.hint", prose(detail))], "wrap"],
    ["Status", (row) => status(...(STATUSES[row.status] ?? ["info", row.status]))],
    ["Route", ({ route }) => ruleLink(`${route}:https`), "wide"],
    ["Added by", ({ source }) => h("span.muted", source === "ask" ? "Ask endpoint" : "API"), "wider"],
    ["", removeButton, "number"],
  ]);
}

export function domainsPage() {
  const [filter, after] = [param("status"), param("cursor")];
  const query = new URLSearchParams({
    limit: String(PAGE_SIZE),
    ...(filter && { status: filter }),
    ...(after && { after }),
  });
  /** @type {import("../lib/resources.js").Resource<{domains: Api.Domain[], total: number, next?: string}>} */
  const resource = use(`/roo/v1/domains?${query}`, { slot: "domains" });
  const nothing = filter
    ? empty("No domain has this status", "Change the filter.")
    : empty(
        "No customer domains yet",
        "Serve your customers' own domains with one of your routes, each with its certificate.",
      );
  const list = loaded(resource, ({ domains, total, next }) => [
    domains.length ? domainTable(domains) : nothing,
    cursorPager(resource, domains.length, next, total),
  ]);
  const statuses = Object.entries(STATUSES).map(([value, [, label]]) => [value, label]);
  const add = mayWriteSome(ROUTE_PREFIX) && button([icon("plus"), "Add domain"], openDomainForm, { class: "primary" });
  return [
    pageHeader("Customer domains", resource.data && counted(resource.data.total, "domain"), add),
    h("div.toolbar", segmented("Status", "status", [["", "All"], ...statuses])),
    h("div.card", list),
  ];
}
