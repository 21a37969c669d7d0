// Named policies: the list, one policy with its routes, and the actions on it.

import {
  button,
  card,
  empty,
  facts,
  loaded,
  notice,
  pageHeader,
  prose,
  ruleLink,
  searchField,
  tag,
} from "../components/basics.js";
import { icon } from "../components/icons.js";
import { showToast } from "../components/overlays.js";
import { paged, table } from "../components/table.js";
import { explainConflict, openEditor } from "../forms/editor.js";
import { dryRun, needsConsent, openReviewedForm } from "../forms/review.js";
import { call, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, counted, flatten } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { href, param } from "../lib/router.js";
import { mayReadAll, mayWrite, mayWriteSome } from "../lib/session.js";

const PREFIX = "com.roo.policy:";

/** @param {Api.Policy} [stored] */
function openPolicyEditor(stored) {
  openEditor({
    noun: "policy",
    stored: stored && { name: stored.name, document: stored.policy ?? {} },
    nameField: { label: "Name", help: "Routes refer to the policy by this name.", placeholder: "staff" },
    dryRun: (name) => url`/roo/v1/validate-policy/${name}`,
    has: (field) => field.in_policy,
    note: stored?.used_by ? `This changes ${counted(stored.used_by, "route")} at once.` : undefined,
    write: async (name, body, isConfirmed) => {
      const query = new URLSearchParams({ prev_revision: String(stored?.revision ?? 0) });
      if (isConfirmed) query.set("confirm", "true");
      await call("PUT", `${url`/roo/v1/policies/${name}`}?${query}`, { body }).catch((error) => {
        throw explainConflict(error, "policy", !stored);
      });
      showToast("ok", `${stored ? "Saved" : "Added"} the policy ${name}`);
      location.hash = href("policies", name);
    },
  });
}

/** @param {Api.Policy} policy */
async function confirmRemove({ name, revision, routes = [] }) {
  const named = routes.slice(0, 10).join(", ") + (routes.length > 10 ? ` and ${routes.length - 10} more` : "");
  const effect = routes.length ? `These routes lose its protection and settings: ${named}.` : "No route uses it.";
  const effects = await dryRun(url`/roo/v1/validate-policy/${name}?remove=true`, {});

  openReviewedForm("policy", effects, {
    title: `Remove the policy ${name}`,
    action: "Remove",
    isDestructive: true,
    fields: () => h("p", `${effect} Its settings and secrets cannot be restored.`),
    submit: async () => {
      await call("DELETE", url`/roo/v1/policies/${name}?prev_revision=${revision}&confirm=${needsConsent(effects)}`);
      showToast("ok", `Removed the policy ${name}`);
      location.hash = href("policies");
    },
  });
}

/** @param {Api.Policy[]} rows */
function policyTable(rows) {
  const settings = (/** @type {Api.Policy} */ { policy, error }) =>
    error
      ? h("span.bad", error)
      : h(
          "div.tags",
          Object.keys(policy ?? {}).map((name) => tag(name)),
        );
  return table(rows, (row) => row.name, [
    ["Name", ({ name }) => h("a", { href: href("policies", name) }, name), "limited"],
    ["Settings", settings, "wrap"],
    ["Routes", (row) => count(row.used_by), "number"],
  ]);
}

export function policiesPage() {
  /** @type {import("../lib/resources.js").Resource<Api.Policy[]>} */
  const policies = use("/roo/v1/policies");
  const search = param("q").trim().toLowerCase();
  const list = loaded(policies, (all) => {
    const rows = all.filter(({ name }) => name.includes(search));
    if (rows.length) return paged(rows, policyTable);
    if (search) return empty("No policy matches", "Change the search.");
    if (!mayReadAll(PREFIX))
      return empty("No policies in your token's scope", `A token needs to read \`${PREFIX}\` to see all policies.`);
    return empty(
      "No policies yet",
      "Store a password, single sign-on or a rate limit once, and use it in many routes.",
    );
  });
  const add =
    mayWriteSome(PREFIX) && button([icon("plus"), "Add policy"], () => openPolicyEditor(), { class: "primary" });
  return [
    pageHeader("Policies", "Settings that several routes share", add),
    h("div.toolbar", searchField("Search by name")),
    h("div.card", list),
  ];
}

/** @param {string} name */
export function policyPage(name) {
  /** @type {import("../lib/resources.js").Resource<Api.Policy>} */
  const resource = use(url`/roo/v1/policies/${name}`);
  const policy = resource.data;
  if (!policy) return [pageHeader(name, null), loaded(resource, () => null)];
  const isUsed = policy.used_by > 0 && !policy.policy?.hosts && !policy.error;
  const removal = { class: "destructive", disabled: isUsed, title: isUsed && "Remove it from its routes first" };
  const actions = mayWrite(PREFIX + policy.name)
    ? [button("Edit", () => openPolicyEditor(policy)), button("Remove", () => confirmRemove(policy), removal)]
    : tag("Read-only access");
  const settings = facts(flatten(policy.policy).map(([field, value]) => [field, h("span.mono", value)]));
  const routes = policy.routes?.length
    ? paged(policy.routes, (rules) => table(rules, (rule) => rule, [["Route", ruleLink, "grow"]]))
    : empty("No routes to show", "Set the policy’s hosts, or edit a route and switch on “Named policy”.");
  return [
    pageHeader(policy.name, `Named policy · used by ${counted(policy.used_by, "route")}`, actions),
    policy.error && notice("error", prose(policy.error)),
    h("div.columns", card("Settings", settings), card("Routes", routes)),
  ];
}
