// The members of the cluster, facts about this node, and the doctor.

import { acceptedCard } from "../components/accepted.js";
import { button, card, empty, facts, loaded, pageHeader, prose, status, tag, time } from "../components/basics.js";
import { findingList, pageOf, useAttention } from "../components/findings.js";
import { table } from "../components/table.js";
import { ApiError, call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, capitalized, count, counted, NONE, portion, rate, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { isAdmin } from "../lib/session.js";

/** @import { Resource } from "../lib/resources.js" */

/** A check with more findings is collapsed. */
const FINDINGS_OPEN = 3;

/** The latest run of the doctor. @type {Resource<Api.Doctor> | null} */
let doctor = null;

/** @returns {Resource<Api.Member[]>} */
export function useNodes() {
  return use("/roo/v1/nodes");
}

/** The name of a member, or else the ID as given. @param {string} id */
export function nodeName(id) {
  return visible(useNodes().data?.find((node) => node.id === id)?.name ?? id);
}

/** @param {Api.Member[]} nodes */
function sorted(nodes) {
  return nodes.toSorted((one, other) => one.address.localeCompare(other.address, "en", { numeric: true }));
}

/** @param {Api.Member[]} nodes */
function quorum(nodes) {
  const voters = nodes.filter((node) => node.role !== "learner");
  const up = voters.filter((node) => node.state === "reachable").length;
  const spare = up - (Math.floor(voters.length / 2) + 1);
  const counts = `${up} of ${counted(voters.length, "voter")} up`;
  if (spare < 0) return status("error", `${counts}: no quorum. Routes are still served, but cannot change.`);
  if (spare > 0) return status("ok", `${counts}. The quorum survives the loss of ${counted(spare, "node")}.`);
  return status(voters.length > 1 ? "warning" : "info", `${counts}. The quorum survives no further loss.`);
}

export function nodesPage() {
  const nodes = useNodes();
  const findings = useAttention().data?.findings.filter((finding) => pageOf(finding)?.section === "nodes");
  const isRunning = doctor !== null && !doctor.data && !doctor.error;
  const run = isAdmin() && button("Run checks", runDoctor, { "aria-busy": String(isRunning) });
  return [
    pageHeader("Nodes", nodes.data && quorum(nodes.data)),
    findings?.length ? card("Needs attention", findingList(findings)) : null,
    h("div.card", loaded(nodes, nodeTable)),
    acceptedCard(() => doctor && runDoctor()),
    h(
      "div.columns",
      card("Doctor", doctorReport(), run),
      h(
        "div.stack",
        card("Backups", loaded(nodes, backups)),
        card("This node", loaded(use("/roo/v1/status", { every: 10 }), ownFacts)),
      ),
    ),
  ];
}

/** @param {Api.Member[]} nodes */
function nodeTable(nodes) {
  /** @type {Api.Traffic | undefined} */
  const traffic = use("/roo/v1/traffic").data;
  const measured =
    (/** @type {(totals: Api.Totals, seconds: number) => string} */ cell) => (/** @type {Api.Member} */ node) => {
      const own = traffic?.by_node.find(({ id }) => id === node.id);
      return own ? cell(own.recent, own.recent_seconds) : NONE;
    };
  const state = (/** @type {Api.Member} */ node) =>
    node.state === "reachable"
      ? status("ok", "Up")
      : [
          status("error", "Unreachable"),
          node.last_heard && h("span.muted.wide", " last heard ", time(node.last_heard)),
        ];
  const lag = (/** @type {Api.Member} */ { behind }) =>
    behind === null ? NONE : `${count(behind)} ${behind === 1 ? "entry" : "entries"}`;
  return table(sorted(nodes), (node) => node.id, [
    [
      "Name",
      (node) => [h("strong", visible(node.name ?? node.id)), " ", node.this && tag("this node", { class: "wide" })],
      "grow",
    ],
    ["Address", (node) => h("span.mono", node.address), "wide"],
    ["Role", ({ role }) => (role === "leader" ? tag("Leader", { class: "accent" }) : capitalized(role))],
    ["State", state],
    ["Version", (node) => node.version ?? NONE, "wide"],
    ["Requests", measured(({ requests }, seconds) => rate(requests, seconds)), "number"],
    ["5xx", measured(({ errors, requests }) => portion(errors, requests)), "number wide"],
    ["ID", (node) => h("span.mono.muted", node.id), "wider"],
    ["Feature level", (node) => node.feature_level ?? NONE, "number wider"],
    ["Lag", lag, "number wide"],
  ]);
}

/** The newest backup of each node that writes them. @param {Api.Member[]} nodes */
function backups(nodes) {
  const newest = (/** @type {Api.Backup} */ { age_seconds: age, late }) =>
    h(
      "span.separated",
      late && status("error", "Late"),
      h("span", age === null ? "None yet" : time(Date.now() - age * 1000)),
    );
  return nodes.some((node) => node.backup)
    ? facts(sorted(nodes).map(({ name, id, backup }) => [visible(name ?? id), backup && newest(backup)]))
    : empty("No scheduled backups", "Start a node with `--backup-dir` to get one every day.");
}

/** @param {Api.Status} own */
function ownFacts(own) {
  const listeners = own.addresses.map(({ listener, address }) => h("li", h("span.mono", address), " ", tag(listener)));
  return facts([
    ["Version", own.version],
    ["Cluster", own.cluster && h("span.mono", own.cluster)],
    ["Raft term", count(own.term)],
    ["Revision", count(own.revision)],
    ["Connections", count(own.connections)],
    ["Disk", bytes(own.disk.log + own.disk.snapshots + own.disk.state)],
    ["Listeners", h("ul", listeners)],
  ]);
}

async function runDoctor() {
  doctor = {};
  doctor = await call("GET", "/roo/v1/doctor", { timeout: 60_000 }).catch((error) => ({ error: ApiError.from(error) }));
}

function doctorReport() {
  if (!doctor) {
    const how = isAdmin() ? "The checks take a few seconds." : "They need an admin token.";
    return empty("Check the setup", `\`roo doctor\` tests peers, MTU, clocks, limits, DNS and API access. ${how}`);
  }
  return loaded(doctor, ({ checks, findings, omitted }) => {
    const outcome = (/** @type {string} */ name) =>
      name === "ok"
        ? status("ok", "OK")
        : status(name === "warning" || name === "error" ? name : "info", capitalized(name));
    const summary = (/** @type {string} */ check, /** @type {string} */ text) => {
      const own = findings.filter((finding) => finding.check === check);
      if (!own.length) return h("span.muted", prose(text));
      return h("details", { open: own.length <= FINDINGS_OPEN }, h("summary", text), findingList(own, 0, runDoctor));
    };
    const rank = (/** @type {{status: string}} */ row) => ["warning", "error"].indexOf(row.status);
    return [
      table(
        checks.toSorted((one, other) => rank(other) - rank(one)),
        (row) => row.check,
        [
          ["Check", (row) => row.check],
          ["Result", (row) => outcome(row.status)],
          ["Summary", (row) => summary(row.check, row.summary), "wrap"],
        ],
      ),
      omitted > 0 && h("p.footnote.padded", `${counted(omitted, "more finding")} not shown.`),
    ];
  });
}
