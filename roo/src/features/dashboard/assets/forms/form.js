// The form for a route or a policy: the usual protections first, then every other row of the field table by group.

import { tag } from "../components/basics.js";
import { h } from "../lib/dom.js";
import { use } from "../lib/resources.js";
import { children, control, nameOf } from "./controls.js";
import { Draft, fieldError, pathText, User } from "./draft.js";
import { checkbox, group, helpText, searchable, settingFinder } from "./inputs.js";

/** @import { Child } from "../lib/dom.js" */
/** @import { ApiError } from "../lib/api.js" */
/** @import { Path } from "./draft.js" */

/** The protections that come first: the field, its title and its help. */
const PROTECTIONS = [
  ["auth.basic", "Password", "Only a hash of each password is stored."],
  ["auth.oidc", "Single sign-on", "Register `https://HOST/.roo/oidc/callback` at your OpenID Connect provider."],
  ["allow_clients", "Allow list", "Only these addresses and networks are admitted."],
  ["policies", "Named policy", "Settings that several routes share."],
];

export class Form {
  /** The rows that this route or policy can have. @type {Api.Field[]} */
  fields = [];
  /** The error to show, and the control that shows it. @type {{id: string, error: ApiError} | null} */
  problem = null;
  /** The syntax of each field that has been typed in. @type {Map<string, import("./kinds.js").Syntax>} */
  syntaxes = new Map();
  /** The groups that are expanded. @type {Set<string>} */
  open = new Set();
  /** The values of protections that were switched off, for switching them on again. @type {Map<string, unknown>} */
  switchedOff = new Map();
  search = "";

  /** @param {Api.RouteDocument} document @param {() => void} onchange */
  constructor(document, onchange) {
    this.draft = new Draft(document, onchange);
    /** The protections that are switched on. */
    this.chosen = new Set(PROTECTIONS.map(([path]) => path).filter((path) => this.isSet(path)));
  }

  /** @param {string} path */
  isSet(path) {
    return this.draft.get(path.split(".")) !== undefined;
  }

  /** @param {Path} path @param {unknown} value */
  replace(path, value) {
    this.draft.replace(path, value);
    for (const id of this.syntaxes.keys()) if (!this.draft.texts.has(id)) this.syntaxes.delete(id);
  }

  /** The rows below a field, or at the top, without those that come first. @param {Api.Field} [parent] */
  childrenOf(parent) {
    const prefix = parent ? `${parent.path}.` : "";
    const isFirst = (/** @type {string} */ path) => path === "to" || PROTECTIONS.some(([first]) => first === path);
    return this.fields.filter((field) => field.path === prefix + nameOf(field) && !isFirst(field.path));
  }

  /** @param {string} id */
  errorAt(id) {
    return this.problem?.id === id ? this.problem.error : null;
  }

  /** The control for the field that an error names. @param {string} name such as `rate_limit[1].by` */
  locate(name) {
    /** @type {{field: Api.Field, id: string, isFilled: boolean} | undefined} */
    let found;
    /** @type {Path} */
    const path = [];
    for (const [part, index] of name.matchAll(/\[(\d+)\]|[^.[]+/g)) {
      path.push(index ? Number(index) : part);
      if (index) continue;
      const field = this.fields.find((it) => it.path === path.filter((key) => typeof key === "string").join("."));
      if (!field) break;
      const [id, value] = [pathText(path), this.draft.get(path)];
      const isText = this.syntaxes.has(id) && (value !== undefined || this.draft.errors.has(id));
      found = { field, id, isFilled: isText };
    }
    return found;
  }

  /** Expands what hides a field. @param {Api.Field} field */
  reveal({ path, group }) {
    const first = PROTECTIONS.find(([first]) => `${path}.`.startsWith(`${first}.`));
    if (first) this.chosen.add(first[0]);
    if (path !== "to") this.open.add(first?.[0] ?? group);
    this.search = "";
  }

  /** A protection that is switched on and left empty must not save an open route. */
  checkProtections() {
    for (const [path, title] of PROTECTIONS) {
      const isEmpty = this.chosen.has(path) && this.fields.some((it) => it.path === path) && !this.isSet(path);
      if (isEmpty) throw fieldError(path, `fill this in, or switch off “${title}”`);
    }
  }

  /** @param {string} example a destination */
  destinations(example) {
    const field = this.fields.find(({ path }) => path === "to");
    if (!field) return null;
    /** @type {Api.Site[]} */
    const sites = use("/roo/v1/sites", { every: 30 }).data?.sites ?? [];
    const choices = this.isSet("to") || !example.startsWith("http") ? [] : sites.map(({ name }) => `site:${name}`);
    const help = "URLs to balance requests over, or a static site.";
    return control(this, field, ["to"], { label: "Destinations", help, placeholder: example, choices });
  }

  protections() {
    const offered = PROTECTIONS.flatMap(([path, label, help]) =>
      this.fields.filter((field) => field.path === path).map((field) => ({ field, label, help })),
    );
    const toggle = (/** @type {(typeof offered)[number]} */ { field: { path, kind }, label }) =>
      checkbox(label, this.chosen.has(path), (isOn) => {
        this.chosen[isOn ? "add" : "delete"](path);
        if (!isOn) this.switchedOff.set(path, this.draft.get(path.split(".")));
        const value = this.switchedOff.get(path) ?? (kind === "users" ? [new User()] : undefined);
        this.replace(path.split("."), isOn ? value : undefined);
      });
    const panels = offered.filter(({ field }) => this.chosen.has(field.path));
    return h(
      "section.protection",
      h("h3", "Protection"),
      h("div.choices", { role: "group", "aria-label": "Protection" }, offered.map(toggle)),
      panels.map(({ field, label, help }) => h("div.panel", { key: field.path }, this.protection(field, label, help))),
      !panels.length &&
        h("p.help", "Every protection that you switch on must pass. More are under the settings below."),
    );
  }

  /** @param {Api.Field} field @param {string} label @param {string} help @returns {Child} */
  protection(field, label, help) {
    const [id, path] = [field.path, field.path.split(".")];
    if (field.kind !== "object") {
      /** @type {Api.Policy[]} */
      const policies = (id === "policies" && use("/roo/v1/policies").data) || [];
      const labels = { "auth.basic": "Users", allow_clients: "Allowed clients", policies: "Policies" }[id] ?? label;
      return control(this, field, path, { label: labels, help, choices: policies.map(({ name }) => name) });
    }
    const isMain = (/** @type {Api.Field} */ child) => child.required || child.kind === "object";
    return h(
      "fieldset",
      { id, tabindex: -1 },
      h("legend", label),
      helpText({ id, label, help, error: this.errorAt(id) }),
      children(this, field, path, isMain),
      this.group(id, "More options", null, () => children(this, field, path, (child) => !isMain(child))),
    );
  }

  /** @param {string} key @param {string} title @param {Child} summary @param {() => Child} body */
  group(key, title, summary, body, isOpen = this.open.has(key)) {
    const toggle = () => this.open.delete(key) || this.open.add(key);
    return group({ key, title, summary, isOpen, toggle }, body);
  }

  settings() {
    const search = searchable(this.search);
    const mentions = (/** @type {Api.Field} */ { path, help, common_names }) =>
      [path, help, ...common_names].some((text) => searchable(text).includes(search));
    const isFound = (/** @type {{path: string}} */ top) =>
      this.fields.some((field) => `${field.path}.`.startsWith(`${top.path}.`) && mentions(field));
    const foundAbove = PROTECTIONS.filter(([path]) => search && isFound({ path }));
    const pointers = foundAbove.map(([path, title]) => h("p.padded", { key: path }, `Switch on “${title}” above.`));
    const found = this.childrenOf().filter((field) => !search || isFound(field));
    const groups = [...new Set(found.map(({ group }) => group))].map((title) => {
      const own = found.filter(({ group }) => group === title);
      const summary = own.filter(({ path }) => this.isSet(path)).map(({ path }) => tag(path, { class: "accent" }));
      const body = () => own.map((field) => h("div", { key: field.path }, control(this, field, [field.path])));
      return this.group(title, title, summary, body, Boolean(search) || this.open.has(title));
    });
    const results = [...pointers, ...groups];
    return h(
      "section.more",
      h("header", h("h3", "More settings"), settingFinder(this)),
      h("div.groups", results.length ? results : h("p.padded.muted", "No setting matches.")),
    );
  }
}
