// Changes of routes: who, when and what, with rollback.

import { dryRun, needsConsent, openReviewedForm } from "../forms/review.js";
import { call, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { author, capitalized, flatten, labelSource } from "../lib/format.js";
import { mayWriteRoute } from "../lib/session.js";
import { button, empty, ruleLink, tag, time } from "./basics.js";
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

/** The latest changes of all routes. @param {Api.Version[]} changes */
export function changeList(changes) {
  if (!changes.length) return empty("No changes yet", "Every change of a route appears here with its author.");
  const item = (/** @type {Api.Version} */ change) =>
    h(
      "li",
      { key: `${change.rule} ${change.version}`, class: change.action },
      h("div.line", ruleLink(change.rule), time(change.time)),
      h("p.hint", summary(change)),
    );
  return h("ol.timeline", changes.map(item));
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
