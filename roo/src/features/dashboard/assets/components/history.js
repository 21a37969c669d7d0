// Changes of routes and settings: who, when and what, with rollback.

import { dryRun, needsConsent, openReviewedForm } from "../forms/review.js";
import { call, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { author, capitalized, flatten, labelSource } from "../lib/format.js";
import { href } from "../lib/router.js";
import { mayWriteRoute } from "../lib/session.js";
import { button, empty, ruleLink, tag, time } from "./basics.js";
import { deploymentItem } from "./deployments.js";
import { showToast } from "./overlays.js";

/** Such as `destination, rate limit changed`. @param {string[]} fields */
function changedFields(fields) {
  const names = fields.map((field) => (field === "to" ? "destination" : field.replaceAll("_", " ")));
  return `${names.join(", ")} changed`.trim();
}

/** @param {Api.Version} version */
function summary({ action, fields, by, via }) {
  const what = via === "rollback" ? "rolled back" : action === "changed" ? changedFields(fields) : action;
  const service = labelSource(by);
  const who = service ? ` by the labels of ${service}` : by ? ` by ${author(by)}` : "";
  return capitalized(what) + (via === "lease" ? " when its lease expired" : who);
}

/** Such as `Set notify, unset trace by root`. @param {Api.SettingsChange} change */
function settingsSummary({ set, unset, by, state }) {
  const edits = [...Object.keys(set).map((name) => `set ${name}`), ...unset.map((name) => `unset ${name}`)];
  const outcomes = {
    applying: "; in progress",
    applied: "",
    "rolling-back": "; rolling back",
    failed: "; rolled back",
  };
  return `${capitalized(edits.join(", "))} by ${author(by)}${outcomes[state]}`;
}

/** @param {Api.Version | Api.SettingsChange} change */
function changeItem(change) {
  if ("rule" in change) {
    return h(
      "li",
      { key: `${change.rule} ${change.version}`, class: change.action },
      h("div.line", ruleLink(change.rule), time(change.time)),
      h("p.hint", summary(change)),
    );
  }
  return h(
    "li",
    { key: `settings ${change.id}`, class: "changed" },
    h("div.line", h("a", { href: href("settings") }, "Settings"), time(change.time)),
    h("p.hint", settingsSummary(change)),
  );
}

/**
 * The latest changes of routes and of the stored settings, and the latest deployments. Each list is newest first.
 * @param {Api.Version[]} versions
 * @param {Api.SettingsChange[]} settings
 * @param {Api.Deployment[]} deployments
 * @param {number} limit
 */
export function changeList(versions, settings, deployments, limit) {
  // A version may have no time, so the versions keep their order.
  const rows = versions.map((it) => ({ time: Date.parse(it.time ?? "") || 0, item: changeItem(it) }));
  const others = [
    ...settings.map((it) => ({ time: Date.parse(it.time), item: changeItem(it) })),
    ...deployments.slice(0, limit).map((it) => ({ time: it.time * 1000, item: deploymentItem(it) })),
  ];
  for (const row of others.toReversed()) {
    const older = rows.findIndex(({ time }) => time <= row.time);
    rows.splice(older < 0 ? rows.length : older, 0, row);
  }

  if (!rows.length) return empty("No changes yet", "Every change of a route and every deployment appears here.");
  const items = rows.slice(0, limit).map((row) => row.item);
  return h("ol.timeline", items);
}

/** The versions of one route, newest first. @param {Api.Version[]} versions @param {Api.RouteDetails} [current] */
export function versionList(versions, current) {
  if (!versions.length) return empty("No history yet", "The next change of this route appears here.");
  const item = (/** @type {Api.Version} */ version, /** @type {number} */ index) => {
    const isFromLabels = labelSource(current?.source) ?? labelSource(version.route?.source);
    const mayRestore = index > 0 && version.route && !isFromLabels && mayWriteRoute(version.rule);
    const label = `Restore version ${version.version}`;
    return h(
      "li",
      { key: String(version.version), class: version.action },
      h(
        "div.line",
        h("span", tag(`v${version.version}`), " ", summary(version)),
        time(version.time),
        mayRestore && button("Restore", () => confirmRestore(version, current), { "aria-label": label }),
      ),
      version.route && diff(versions[index + 1]?.route, version.route),
    );
  };
  return h("ol.timeline", versions.map(item));
}

/** @param {Api.RouteDocument | null | undefined} before @param {Api.RouteDocument | null} after */
function diff(before, after) {
  const [old, next] = [before, after].map((document) => new Map(flatten(document)));
  const changed = [...new Set(["to", ...old.keys(), ...next.keys()])].filter(
    (name) => old.get(name) !== next.get(name),
  );
  const lines = changed.flatMap((name) => [
    old.has(name) && h("del", `${name}: ${old.get(name)}`),
    next.has(name) && h("ins", `${name}: ${next.get(name)}`),
  ]);
  return changed.length > 0 && h("div.diff", lines);
}

/** @param {Api.Version} version @param {Api.RouteDetails} [current] */
async function confirmRestore({ rule, version, route }, current) {
  const effects = await dryRun(url`/roo/v1/validate/${rule}?version=${version}`, route);
  openReviewedForm("route", effects, {
    title: `Restore version ${version}`,
    action: "Restore",
    fields: () => [h("p", `This changes ${rule} on all nodes at once.`), diff(current?.route, route)],
    submit: async () => {
      const path = url`/roo/v1/rollback/${rule}?version=${version}&prev_revision=${current?.revision ?? 0}`;
      await call("POST", needsConsent(effects) ? `${path}&confirm=true` : path);
      showToast("ok", `Restored version ${version} of ${rule}`);
    },
  });
}
