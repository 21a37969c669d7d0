// Muting the alerts about a problem, and the list of the current mutes.

import { call, url } from "../lib/api.js";
import { h, withValue } from "../lib/dom.js";
import { author, NONE, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { isAdmin, mayWriteRoute } from "../lib/session.js";
import { button, card, prose, time } from "./basics.js";
import { openForm, report, showToast } from "./overlays.js";
import { paged, table } from "./table.js";

const DURATIONS = [
  ["30m", "30 minutes"],
  ["2h", "2 hours"],
  ["8h", "8 hours"],
  ["1d", "1 day"],
  ["7d", "7 days"],
];

/** @typedef {Pick<Api.Mute, "kind" | "target">} Target */

/** @returns {Api.Mute[]} */
function useMutes() {
  return use("/roo/v1/mutes", { every: 4 }).data ?? [];
}

/**
 * What a mute of this finding names. A route with a path may belong to another team than the rest of its host.
 * @param {Api.Finding} finding
 * @param {Api.Checks["checks"][number] | undefined} check
 * @returns {Target | undefined}
 */
export function muteTarget({ subject, severity }, check) {
  const notifies = check?.notifies === "all" || check?.notifies === `${severity}s`;
  if (!subject || !notifies) return undefined;

  if (check.about === "certificate") return { kind: "routes", target: subject };
  if (check.about === "route" && subject.includes(":")) {
    return { kind: "routes", target: /:https?$/.test(subject) ? hostOf(subject) : subject };
  }
  const isNode = (check.about === "cluster" || check.about === "node") && check.check !== "quorum";
  return isNode && /^[0-9a-f]{16}$/.test(subject) ? { kind: "node", target: subject } : undefined;
}

/** @param {string} rule */
function hostOf(rule) {
  return rule.split(":")[0] ?? "";
}

/** The mute that covers a finding. @param {Api.Finding} finding @param {Target} own */
function muteOf({ subject }, own) {
  const rule = subject ?? "";
  const covers = (/** @type {Api.Mute} */ { target }) =>
    target === rule || target === hostOf(rule) || rule.startsWith(target.endsWith("/") ? target : `${target}/`);
  return useMutes().find((mute) => mute.kind === own.kind && covers(mute));
}

/** @param {Target} target */
function mayMute({ kind, target }) {
  return kind === "node" ? isAdmin() : mayWriteRoute(target.includes(":") ? target : `${target}:`);
}

/** A line below a finding that is muted. @param {Api.Finding} finding @param {Target} target */
export function muteNote(finding, target) {
  const mute = muteOf(finding, target);
  return mute && h("p.hint", `Alerts are muted by ${author(mute.by)}. That ends `, time(mute.until), ".");
}

/** "Mute", or "Unmute" if the finding is muted. @param {Api.Finding} finding @param {Target} target */
export function muteButton(finding, target) {
  const mute = muteOf(finding, target);
  if (mute) return unmuteButton(mute);
  return (
    mayMute(target) && button("Mute", () => openMuteForm(finding, target), { "aria-label": `Mute ${target.target}` })
  );
}

/** @param {Api.Finding} finding @param {Target} target */
function openMuteForm({ message }, { kind, target }) {
  let duration = "2h";
  const onchange = withValue((value) => {
    duration = value;
  });
  const options = () => DURATIONS.map(([value, label]) => h("option", { value, selected: value === duration }, label));
  const subject = kind === "node" ? "this node" : target;

  openForm({
    title: `Mute ${subject}`,
    action: "Mute",
    fields: () => [
      h("p", prose(message)),
      h("p.hint", `Roo sends no new alerts about ${subject} meanwhile. A problem that lasts longer is sent then.`),
      h("div.field", h("label", { for: "mute-for" }, "For"), h("select", { id: "mute-for", onchange }, options())),
    ],
    submit: async () => {
      await call("PUT", url`/roo/v1/mutes/${target}`, { body: { for: duration } });
      showToast("ok", `Muted ${subject}`);
    },
  });
}

/** @param {Api.Mute} mute */
function unmuteButton(mute) {
  const unmute = () => report(call("DELETE", url`/roo/v1/mutes/${mute.target}`), `${nameOf(mute)} is no longer muted`);
  return mayMute(mute) && button("Unmute", unmute, { "aria-label": `Unmute ${mute.target}` });
}

/** @param {Api.Mute} mute */
function nameOf({ kind, target, name }) {
  return kind === "node" ? `Node ${visible(name ?? target)}` : target;
}

/** @param {Api.Mute[]} mutes */
function muteTable(mutes) {
  return table(mutes, (mute) => mute.target, [
    ["Muted", nameOf, "grow"],
    ["Ends", ({ until }) => time(until)],
    ["By", ({ by }) => author(by) || NONE, "wide"],
    ["", unmuteButton, "number"],
  ]);
}

/** Nothing unless something is muted. */
export function mutesCard() {
  const mutes = useMutes();
  return mutes.length ? card("Muted alerts", paged(mutes, muteTable)) : null;
}
