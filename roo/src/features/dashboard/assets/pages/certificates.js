// Certificates: the list, one certificate, renewal and upload.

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
  segmented,
  status,
  time,
} from "../components/basics.js";
import { openForm, showToast } from "../components/overlays.js";
import { headerPager, PAGE_SIZE, table } from "../components/table.js";
import { openCertificateForm } from "../forms/certificate.js";
import { call, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized, counted, date, NONE } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { href, param } from "../lib/router.js";
import { isAdmin } from "../lib/session.js";

const ROUTES_SHOWN = 20;

/** @param {Api.Certificate} certificate */
function state({ state, failures }) {
  if (state === "ready") return failures ? status("warning", "Renewal fails") : status("ok", "Ready");
  return status(state === "waiting" || state === "unused" ? "info" : "error", capitalized(state));
}

/** The organization and common name of the issuer's distinguished name. @param {Api.Certificate} certificate */
function issuerName({ issuer }) {
  const parts = issuer?.split(", ").flatMap((part) => /^(?:O|CN)=(.*)/.exec(part)?.[1] ?? []);
  return parts?.join(" ") || issuer;
}

/** The expiry, with a bar of the lifetime that is left. @param {Api.Certificate} certificate */
function expiry({ not_before: from, not_after: until }) {
  if (!from || !until) return h("span.faint", NONE);
  const left = Math.max(0, Math.min(1, (Date.parse(until) - Date.now()) / (Date.parse(until) - Date.parse(from))));
  const tone = left < 0.1 ? "error" : left < 0.25 ? "warning" : "ok";
  return h("span.expiry", h("span.meter.wide", { class: tone, style: { "--value": `${left * 100}%` } }), time(until));
}

/** @param {Api.Certificate} certificate */
function renewButton({ name, state, managed }) {
  if (!isAdmin() || state === "unused") return null;
  const replaces = managed === "import" ? " It replaces the imported one." : "";
  const confirm = () =>
    openForm({
      title: `Renew ${name}`,
      action: "Renew",
      fields: () => h("p", `Roo orders a new certificate now, which counts against the CA's rate limits.${replaces}`),
      submit: async () => {
        await call("POST", url`/roo/v1/certs/${name}/renew`);
        showToast("ok", `Requested a new certificate for ${name}`);
      },
    });
  return button("Renew", confirm, { "aria-label": `Renew ${name}` });
}

export function certificatesPage() {
  const [search, filter] = [param("q").trim(), param("state")];
  const path = url`/roo/v1/certs?limit=${PAGE_SIZE}&search=${search}&cursor=${param("cursor")}`;
  const certificates = use(path + (filter && url`&state=${filter}`), { slot: "certificates" });
  const total = certificates.headers && counted(Number(certificates.headers.get("X-Roo-Total")), "certificate");
  const states = ["failed", "expired", "revoked", "waiting", "unused", "ready"].map((name) => [
    name,
    capitalized(name),
  ]);
  const nothing =
    search || filter
      ? empty("No certificate matches", "Change the search or the filter.")
      : empty("No certificates yet", "Add an HTTPS route, and Roo orders its certificate.");
  const list = loaded(certificates, (rows) => [
    rows.length ? certificateTable(rows) : nothing,
    headerPager(certificates),
  ]);
  return [
    pageHeader("Certificates", total, isAdmin() && button("Upload certificate", openCertificateForm)),
    h("div.toolbar", searchField("Search by name"), segmented("State", "state", [["", "All"], ...states])),
    h("div.card", list),
  ];
}

/** @param {Api.Certificate[]} rows */
function certificateTable(rows) {
  const note = (/** @type {Api.Certificate} */ { last_error: error, note, waits }) => {
    const text = waits ? note : (error ?? note);
    return h("span", { class: error ? "bad" : "muted", title: text }, text);
  };
  return table(rows, (row) => row.name, [
    ["Name", ({ name }) => h("a", { href: href("certificates", name) }, name), "grow"],
    ["State", state],
    ["Expires", expiry],
    ["Issuer", (row) => h("span.muted", { title: row.issuer }, issuerName(row) ?? NONE), "wider limited"],
    ["Last error or note", note, "grow wide"],
    ["", renewButton, "number wide"],
  ]);
}

/** @param {Api.Certificate} certificate */
function problem({ last_error: error, failures, next_try: nextTry, note, waits }) {
  if (!error) return (note || waits?.why) && notice("info", prose(capitalized(note || (waits?.why ?? ""))));
  const attempts =
    nextTry && h("p.hint", `${counted(failures, "failed attempt")}; the next one is `, time(nextTry), ".");
  return notice("error", [waits?.why && h("p", capitalized(waits.why)), prose(error), attempts]);
}

/** @param {Api.Certificate} certificate @returns {[string, import("../lib/dom.js").Child][]} */
function mainFacts(certificate) {
  const { served_by: wildcard, renew_at: renewal } = certificate;
  return [
    ["State", state(certificate)],
    ["Served by", wildcard && h("a", { href: href("certificates", wildcard) }, wildcard)],
    ["Expires", certificate.not_after && expiry(certificate)],
    ["Renews", renewal && time(renewal)],
    ["Issuer", issuerName(certificate)],
  ];
}

/** The card on a route's page. @param {string} name */
export function certificateSummary(name) {
  const body = loaded(use(url`/roo/v1/certs/${name}`), (certificate) => [
    facts(mainFacts(certificate)),
    h("div.padded", problem(certificate)),
  ]);
  return card("Certificate", body, h("a.button", { href: href("certificates", name) }, "Details"));
}

/** @param {string} name */
export function certificatePage(name) {
  /** @type {import("../lib/resources.js").Resource<Api.Certificate>} */
  const resource = use(url`/roo/v1/certs/${name}`);
  const mono = (/** @type {string | undefined} */ text) => text && h("span.mono", text);
  const body = loaded(resource, (certificate) => {
    const { not_before: from, not_after: until, routes = [] } = certificate;
    const more = routes.length > ROUTES_SHOWN && h("li.muted", `and ${routes.length - ROUTES_SHOWN} more`);
    const links = routes.slice(0, ROUTES_SHOWN).map((rule) => h("li", ruleLink(rule)));
    const all = facts([
      ...mainFacts(certificate),
      ["Valid", from && until && `${date(from)} to ${date(until)}`],
      ["Names", certificate.names?.join(", ")],
      ["Routes", routes.length > 0 && h("ul", links, more)],
      ["ACME account", mono(certificate.accounts?.join(", "))],
      ["Key", certificate.key],
      ["Serial", mono(certificate.serial)],
      ["SHA-256", mono(certificate.fingerprint_sha256)],
    ]);
    return h("div.stack", problem(certificate), card("Certificate", all));
  });
  return [pageHeader(name, null, resource.data && renewButton(resource.data)), body];
}
