// "Explain this URL": what Roo would do with a request, step by step.

import { h, onSubmit } from "../lib/dom.js";
import { capitalized, percent } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { href, param, setParams } from "../lib/router.js";
import { empty, loaded, notice, prose, ruleLink, status, VERBATIM } from "./basics.js";
import { useRouteRow } from "./route-table.js";

/** @import { Child } from "../lib/dom.js" */

const METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
const FIELDS = ["url", "method", "client", "header"];

/** The form and its result. The question is in the page's URL, so it can be shared. */
export function explainer(defaultUrl = "") {
  const question = Object.fromEntries(FIELDS.map((name) => [name, param(name)]));
  question.url ||= defaultUrl;
  const query = new URLSearchParams(Object.entries(question).filter(([, value]) => value));
  const result = question.url
    ? loaded(use(`/roo/v1/explain?${query}`, { every: 5 }), steps)
    : empty("Enter a URL", "Roo shows the rule, policies, certificate and instances for it, and sends no request.");
  return h("div", form(question), result);
}

/** @param {Record<string, string>} question */
function form(question) {
  const control = (/** @type {string} */ name, /** @type {string} */ label) => ({
    name,
    "aria-label": label,
    oncreate: (/** @type {HTMLInputElement} */ element) => {
      element.value = question[name] || element.value;
    },
    ...VERBATIM,
  });
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    const answers = [...new FormData(event.target)].map(([name, value]) => [name, String(value).trim()]);
    onSubmit(() => setParams(Object.fromEntries(answers)))(event);
  };
  const methods = METHODS.map((method) => h("option", method));
  return h(
    "form.explain",
    { onsubmit },
    h("select", control("method", "Method"), methods),
    h("input.mono.url", { ...control("url", "URL"), type: "search", placeholder: "https://shop.example/cart" }),
    h("button.button", "Explain"),
    h(
      "details",
      h("summary", "Client address and header"),
      h("input.mono", { ...control("client", "Client address"), placeholder: "203.0.113.7" }),
      h("input.mono", { ...control("header", "Header"), placeholder: "Cookie: beta=1" }),
    ),
  );
}

/** @param {Api.Explanation} explanation */
function verdict({ outcome, why, location, upstream_path: path, refused_by, route, instances = [], policies = [] }) {
  const reason = why ? `: ${why}` : "";
  if (route?.error) return notice("error", prose(`The route is closed: ${route.error}`));
  const refusal = policies.find(({ policy }) => policy === refused_by);
  if (refusal) return notice("warning", ["Refused by ", h("code", refusal.policy), `: ${refusal.effect}`]);
  if (outcome === "redirect") return notice("ok", `Redirected${location ? ` to ${location}` : ""}${reason}`);
  // The route of --dashboard-host is not stored, and has no status.
  const state = route?.revision ? useRouteRow(route.origin)?.status : undefined;
  const isServed = outcome === "respond" || outcome === "forward";
  if (isServed && route?.revision && !state) return notice("info", "Checking…");
  if (isServed && state?.level === "error") return notice("error", prose(`Not served: ${state.cause}`));
  if (isServed && state?.state === "sleeping") return notice("info", `Held: ${state.cause}`);
  if (outcome === "respond") return notice("ok", "Answered by Roo itself, if the policies admit it");
  if (outcome !== "forward") return notice("error", `${outcome === "refuse" ? "Refused" : "Not routed"}${reason}`);
  if (!instances.some(isServing)) return notice("warning", "A route matches, but no instance is ready.");
  const isGuarded = policies.some(({ policy }) => /^auth\.|_clients$/.test(policy));
  const target = path ? [" as ", h("code", path)] : [];
  const caveat = state?.cause && h("p.hint", capitalized(state.cause));
  return notice(state?.level ?? "ok", [
    "Forwarded",
    ...target,
    reason,
    isGuarded && ", if its access policies admit it",
    caveat,
  ]);
}

/** @param {{state: string}} instance */
function isServing({ state }) {
  return state === "picked" || state === "ready";
}

/** @param {Api.Explanation} explanation */
function steps(explanation) {
  const { rules = [], policies = [], instances = [], near = [], problems = [], warnings = [] } = explanation;
  const { certificate, route } = explanation;
  const tried = rules.length || !route ? rules : [{ key: route.origin, matched: true, why: "" }];
  const line = (/** @type {Child} */ subject, /** @type {string | undefined} */ why) =>
    h("li", subject, " ", h("span.muted", prose(why ?? "")));
  const certificateLine = certificate && [
    status(certificate.state === "ready" ? "ok" : "warning", certificate.name ? "" : capitalized(certificate.state)),
    certificate.name && h("a", { href: href("certificates", certificate.name) }, certificate.name),
  ];
  /** @type {[string, import("../lib/dom.js").VNode[]][]} */
  const all = [
    ["Certificate", certificate ? [line(certificateLine, certificate.note)] : []],
    ["Rules", tried.map(({ key, matched, why }) => line([status(matched ? "ok" : "info", ""), ruleLink(key)], why))],
    ["Policies", policies.map(({ policy, effect }) => line(h("code", policy), effect))],
    [
      "Instances",
      instances.map((instance) => {
        const name = status(
          isServing(instance) && !instance.why.includes("ejected") ? "info" : "error",
          instance.address ?? instance.destination,
        );
        return line(name, [percent(instance.percent, 100), instance.why].filter(Boolean).join(" · "));
      }),
    ],
    ["Similar routes", near.map(({ origin, why }) => line(ruleLink(origin), why))],
    ["Labels", problems.map(({ service, label, message }) => line([service, " ", h("code", label)], message))],
    ["Warnings", warnings.map((warning) => line(null, warning))],
  ];
  const shown = all.filter(([, lines]) => lines.length);
  return h(
    "div.explanation",
    verdict(explanation),
    h(
      "dl.facts",
      shown.map(([title, lines]) => h("div", h("dt", title), h("dd", h("ul", lines)))),
    ),
  );
}
