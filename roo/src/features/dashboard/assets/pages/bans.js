// Bans: the list, and adding and removing one.

import {
  button,
  empty,
  loaded,
  notice,
  pageHeader,
  ruleLink,
  searchField,
  segmented,
  time,
  VERBATIM,
} from "../components/basics.js";
import { openForm, showToast } from "../components/overlays.js";
import { paged, table } from "../components/table.js";
import { call, url } from "../lib/api.js";
import { h, withValue } from "../lib/dom.js";
import { author, count, counted, NONE, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { param } from "../lib/router.js";
import { isAdmin } from "../lib/session.js";

/** @type {Record<string, string>} */
const CAUSES = { manual: "Manual", automatic: "Automatic", crowdsec: "CrowdSec" };

/** @param {string} message @param {{warnings?: string[]}} response */
function reportWrite(message, { warnings = [] }) {
  showToast(warnings.length ? "warning" : "ok", [message, ...warnings].join("; "));
}

export function openBanForm(network = "") {
  const ban = { network, for: "4h", reason: "" };
  /** @param {keyof typeof ban} name @param {string} label @param {string} placeholder */
  const field = (name, label, placeholder) => {
    const oninput = withValue((text) => Object.assign(ban, { [name]: text }));
    const input = h("input", { id: `ban-${name}`, value: ban[name], placeholder, oninput, ...VERBATIM });
    return h("div.field", h("label", { for: `ban-${name}` }, label), input);
  };
  // A ban of the user's own address may close the connection before its response, so the warning comes first.
  let own = { network: "", address: "" };
  const isWarned = () => own.address !== "" && own.network === ban.network;
  const warning = () =>
    `This covers your own address, ${own.address}. You lose access to all routes, and to the dashboard except on the API port.`;
  openForm({
    title: "Add a ban",
    action: () => (isWarned() ? "Ban anyway" : "Ban"),
    isDestructive: true,
    fields: () => [
      field("network", "Address or network", "192.0.2.0/24"),
      field("for", "Duration", "Until it is removed"),
      field("reason", "Reason (optional)", ""),
      isWarned() && notice("warning", warning()),
    ],
    submit: async () => {
      const body = { ...ban, for: ban.for.trim() || null };
      if (!isWarned()) {
        const { data } = await call("GET", url`/roo/v1/bans?limit=0&network=${body.network}`);
        own = { network: body.network, address: data.own_address ?? "" };
        if (own.address) return false;
      }
      const { data } = await call("POST", "/roo/v1/bans", { body });
      reportWrite(`Banned ${data.ban.network}`, data);
      return true;
    },
  });
}

/** @param {Api.Ban} ban */
function removeButton({ network, cause }) {
  if (cause === "crowdsec") return null;
  const confirm = () =>
    openForm({
      title: `Remove the ban of ${network}`,
      action: "Remove",
      fields: () => h("p", "All nodes accept its connections again, unless another ban covers it."),
      submit: async () => {
        const { data } = await call("DELETE", url`/roo/v1/bans/${network}`);
        reportWrite(`Removed the ban of ${network}`, data);
      },
    });
  return button("Remove", confirm, { "aria-label": `Remove the ban of ${network}` });
}

/** @param {Api.Ban[]} rows */
function banTable(rows) {
  return table(rows, (row) => `${row.cause} ${row.network}`, [
    ["Network", ({ network }) => h("span.mono", network)],
    ["Cause", ({ cause }) => CAUSES[cause] ?? cause],
    ["Ends", ({ until }) => (until ? time(until) : "Never")],
    ["By", ({ cause, by }) => (cause === "automatic" ? ruleLink(by) : author(by) || NONE), "wide"],
    ["Reason", ({ reason }) => h("span.muted", { title: visible(reason) }, visible(reason)), "grow wide"],
    ["", removeButton, "number"],
  ]);
}

export function bansPage() {
  if (!isAdmin()) {
    return [
      pageHeader("Bans", null),
      h("div.card", empty("Bans are for administrators", "Log in with an admin token.")),
    ];
  }
  const [search, cause] = [param("q").trim(), param("cause")];
  // The API searches all bans for a complete address; other text filters the bans that are loaded.
  const isNetwork = /^(\d+(\.\d+){3}|[\da-f:]*::[\da-f:]*|[\da-f]+(:[\da-f]+){7})(\/\d+)?$/i.test(search);
  const query = new URLSearchParams({ ...(isNetwork && { network: search }), ...(cause && { cause }) });
  /** @type {import("../lib/resources.js").Resource<{bans: Api.Ban[], total: number}>} */
  const resource = use(`/roo/v1/bans?${query}`, { slot: "bans" });
  const nothing =
    search || cause
      ? empty("No ban matches", "Change the search or the filter.")
      : empty("No bans", "A ban keeps an address or a network from all routes, on all nodes.");
  const list = loaded(resource, ({ bans, total }) => {
    const rows = bans.filter((ban) => isNetwork || `${ban.network} ${ban.by} ${ban.reason}`.includes(search));
    const more = `Only the first ${count(bans.length)} bans are loaded. A search for a complete address covers all.`;
    return [rows.length ? paged(rows, banTable) : nothing, bans.length < total && h("p.hint.padded", more)];
  });
  return [
    pageHeader(
      "Bans",
      resource.data && counted(resource.data.total, "ban"),
      button("Add ban", () => openBanForm(), { class: "primary" }),
    ),
    h(
      "div.toolbar",
      searchField("Search by address or reason"),
      segmented("Cause", "cause", [["", "All"], ...Object.entries(CAUSES)]),
    ),
    h("div.card", list),
  ];
}
