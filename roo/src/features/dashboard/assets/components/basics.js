// The building blocks of all pages.

import { h, withValue } from "../lib/dom.js";
import { capitalized, date, NONE, parseRule, relative } from "../lib/format.js";
import { href, param, setParams } from "../lib/router.js";
import { icon } from "./icons.js";

/** @import { Child, Props } from "../lib/dom.js" */
/** @import { ApiError } from "../lib/api.js" */
/** @import { Resource } from "../lib/resources.js" */
/** @typedef {"ok" | "warning" | "error" | "info"} Tone */

/** @param {Child} title @param {Child} subtitle @param {Child[]} actions */
export function pageHeader(title, subtitle, ...actions) {
  return h("header.page-header", h("div", h("h1", title), h("p.muted", subtitle)), h("div.actions", ...actions));
}

/** @param {string} title @param {Child} body @param {Child} [action] */
export function card(title, body, action) {
  return h("section.card", { "aria-label": title }, h("header", h("h2", title), action), body);
}

/** @param {Child} label @param {() => unknown} onclick @param {Props} [props] */
export function button(label, onclick, props = {}) {
  return h("button.button", { type: "button", onclick, ...props }, label);
}

/** A coloured dot with a word, so that colour is never the only signal. @param {Tone} tone @param {string} label */
export function status(tone, label) {
  return h("span.status", { class: tone }, label);
}

/** @param {Child} label @param {Props} [props] */
export function tag(label, props = {}) {
  return h("span.tag", props, label);
}

/** A message whose `backticks` mark code. @param {string} text */
export function prose(text) {
  const parts = text.split("`");
  return parts.length % 2 ? parts.map((part, index) => (index % 2 ? h("code", part) : part)) : [text];
}

/** @param {Tone} tone @param {Child} message @param {Child} [action] */
export function notice(tone, message, action) {
  const role = tone === "error" ? "alert" : "status";
  return h("div.notice", { class: tone, role }, icon(tone), h("div", message), action);
}

/** @param {ApiError} error */
export function errorText(error) {
  return [...prose(capitalized(error.message)), error.hint && h("p.hint", prose(capitalized(error.hint)))];
}

/** @param {string} title @param {string} advice what to do next @param {Child} [action] */
export function empty(title, advice, action) {
  return h("div.empty", h("strong", title), h("p", prose(advice)), action);
}

/**
 * The view of a resource's data, or its error, or a placeholder.
 * @template T
 * @param {Resource<T>} resource
 * @param {(data: T) => Child} view
 */
export function loaded({ data, error }, view) {
  if (data !== undefined) return view(data);
  return error ? h("div.padded", notice("warning", errorText(error))) : h("div.loading", "Loading…");
}

/** @param {string | number | null | undefined} value */
export function time(value) {
  return value ? h("time", { title: date(value) }, relative(value)) : NONE;
}

/** Names and values; rows without a value are left out. @param {[string, Child][]} rows */
export function facts(rows) {
  const known = rows.filter(([, value]) => value || value === 0);
  return h(
    "dl.facts",
    known.map(([name, value]) => h("div", h("dt", breakable(name)), h("dd", value))),
  );
}

/** Lets a name such as `auth.forward.copy_headers` wrap between its words. @param {string} name */
function breakable(name) {
  return name.split(/(?<=[._])/).flatMap((part, index) => (index ? [h("wbr"), part] : [part]));
}

/** A field that is bound to a URL parameter and resets the paging. @param {string} label */
export function searchField(label, name = "q") {
  const oninput = withValue((value) => setParams({ [name]: value, cursor: "", page: "" }));
  const props = { type: "search", placeholder: label, "aria-label": label, value: param(name), oninput };
  return h("label.search", icon("search"), h("input", { ...props, ...VERBATIM }), h("kbd", "/"));
}

/** The attributes of a field for names and code. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

/** A choice that is bound to a URL parameter. @param {string} label @param {string} name @param {string[][]} options */
export function segmented(label, name, options) {
  const option = (/** @type {string[]} */ [value, text]) => {
    const onclick = () => setParams({ [name]: value, cursor: "", page: "" });
    return h("button", { type: "button", "aria-pressed": String(param(name) === value), onclick }, text);
  };
  return h("div.segmented", { role: "group", "aria-label": label }, options.map(option));
}

/** A rule with its host first. HTTPS is the usual scheme and has no tag. @param {string} rule */
export function ruleName(rule) {
  const { authority, scheme, path, name } = parseRule(rule);
  const tags = [scheme !== "https" && scheme, name].filter(Boolean);
  return h("span.rule", authority, path !== "/" && h("span.muted", path), ...tags.map((text) => [" ", tag(text)]));
}

/** @param {string} rule */
export function ruleLink(rule) {
  return h("a", { href: href("routes", rule), title: rule }, ruleName(rule));
}
