// The machines that announce themselves, with their labels.

import { empty, loaded, pageHeader, searchField, tag, time } from "../components/basics.js";
import { paged, table } from "../components/table.js";
import { h } from "../lib/dom.js";
import { counted, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { param } from "../lib/router.js";

const LABELS_SHOWN = 20;

export function hostsPage() {
  /** @type {import("../lib/resources.js").Resource<Api.Host[]>} */
  const hosts = use("/v1/discoveries", { every: 3 });
  const search = param("q").trim().toLowerCase();
  const matches = (/** @type {string} */ text) => text.toLowerCase().includes(search);
  const labels = (/** @type {Api.Host} */ host) => {
    const all = (host.labels ?? []).toSorted((one, other) => Number(matches(other)) - Number(matches(one)));
    const more = all.length > LABELS_SHOWN && h("span.muted", `and ${all.length - LABELS_SHOWN} more`);
    return h("div.tags", ...all.slice(0, LABELS_SHOWN).map((label) => tag(visible(label))), more);
  };
  const list = loaded(hosts, (all) => {
    if (!all.length) return empty("No hosts yet", "Run `roo agent` on a machine, or `roo label add LABEL` on a node.");
    const found = all.filter((host) => matches(host.hostname) || host.labels?.some(matches));
    if (!found.length) return empty("No host matches", "Change the search.");
    return paged(found, (page) =>
      table(page, (host) => host.hostname, [
        ["Host", (host) => h("strong", visible(host.hostname)), "limited"],
        ["Labels", labels, "wrap"],
        ["Last seen", (host) => time(host.last_check * 1000), "number wide"],
      ]),
    );
  });
  return [
    pageHeader("Hosts", hosts.data && counted(hosts.data.length, "host")),
    h("div.toolbar", searchField("Search by name or label")),
    h("div.card", list),
  ];
}
