// The control for a row of the field table. It depends on the row's kind, never on its name.

import { button } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { h, withValue } from "../lib/dom.js";
import { capitalized } from "../lib/format.js";
import { isObject, pathText, REDACTED, User } from "./draft.js";
import { checkbox, described, helpText, labelled, suggestions, textInput } from "./inputs.js";
import { syntaxOf } from "./kinds.js";

/** @import { Child } from "../lib/dom.js" */
/** @import { Path } from "./draft.js" */
/** @import { Labels } from "./inputs.js" */
/** @import { Form } from "./form.js" */

/** @param {Api.Field} field */
export function nameOf({ path }) {
  return path.slice(path.lastIndexOf(".") + 1);
}

/** @param {Api.Field} field */
function titleOf(field) {
  const words = nameOf(field).replaceAll("_", " ");
  return capitalized(words.replace(/\b(ca|cors|hsts|html|id|jwks|jwt|oidc|tcp|tls|url)\b/g, (it) => it.toUpperCase()));
}

/**
 * @param {Form} form
 * @param {Api.Field} field
 * @param {Path} path
 * @param {{label?: string, help?: string, placeholder?: string, choices?: string[]}} [custom]
 * @returns {Child}
 */
export function control(form, field, path, custom = {}) {
  const [id, value, { kind }] = [pathText(path), form.draft.get(path), field];
  const labels = { id, label: titleOf(field), help: `${capitalized(field.help)}.`, error: form.errorAt(id), ...custom };
  const has = (/** @type {(value: any) => boolean} */ test) => value === undefined || test(value);
  const isFlag = has((it) => typeof it === "boolean");
  // Text that is being edited as JSON keeps its control.
  if (form.syntaxes.has(id)) return text(form, field, path, labels, custom);
  if (kind === "flag" && isFlag) return flag(form, path, labels);
  if (kind === "switch" && (isFlag || isObject(value))) {
    const inner = value && h("fieldset", { "aria-label": labels.label }, children(form, field, path));
    return h("div.switch", flag(form, path, labels), inner);
  }
  if (kind === "choice" && has((it) => Boolean(field.schema.enum?.includes(it))))
    return choice(form, field, path, labels);
  if (kind === "users" && has(Array.isArray)) return users(form, path, labels);
  if (field.repeated && has((it) => [it].flat().every(isObject))) return repeated(form, field, path, labels);
  if (kind === "object" && has((it) => isObject(it) || it === field.keyword)) return object(form, field, path, labels);
  return text(form, field, path, labels, custom);
}

/** @param {Form} form @param {Api.Field} field @param {Path} path @param {(child: Api.Field) => boolean} [isShown] */
export function children(form, field, path, isShown = () => true) {
  const shown = form.childrenOf(field).filter(isShown);
  return shown.map((child) => h("div", { key: child.path }, control(form, child, [...path, nameOf(child)])));
}

/** @param {Labels} labels @param {Child[]} body */
function fieldset(labels, ...body) {
  return h("fieldset", { id: labels.id, tabindex: -1 }, h("legend", labels.label), helpText(labels), ...body);
}

/** @param {Form} form @param {Path} path @param {Labels} labels */
function flag({ draft }, path, labels) {
  const set = (/** @type {boolean} */ isOn) => draft.replace(path, isOn || undefined);
  return h("div.flag", checkbox(labels.label, Boolean(draft.get(path)), set, described(labels)), helpText(labels));
}

/** @param {Form} form @param {Api.Field} field @param {Path} path @param {Labels} labels */
function choice({ draft }, field, path, labels) {
  const options = (field.schema.enum ?? []).map((name) => h("option", name));
  const onchange = withValue((name) => draft.set(path, name || undefined));
  const unset = h("option", { value: "" }, `Default: ${field.default}`);
  return labelled(
    labels,
    h("select", { ...described(labels), value: draft.get(path) ?? "", onchange }, unset, options),
  );
}

/** @param {Form} form @param {Api.Field} field @param {Path} path @param {Labels} labels */
function object(form, field, path, labels) {
  const { keyword } = field;
  const isKeyword = keyword !== null && form.draft.get(path) === keyword;
  const set = (/** @type {boolean} */ isOn) => form.draft.replace(path, isOn ? keyword : undefined);
  const word = keyword !== null && checkbox(["Set to ", h("code", keyword)], isKeyword, set);
  return fieldset(labels, word, !isKeyword && children(form, field, path));
}

/** @param {Form} form @param {Api.Field} field @param {Path} path @param {Labels} labels */
function repeated(form, field, path, labels) {
  const list = [form.draft.get(path) ?? []].flat();
  const isList = Array.isArray(form.draft.get(path));
  const set = (/** @type {unknown[]} */ next) => form.replace(path, next.length ? next : undefined);
  const noun = labels.label.toLowerCase();
  const item = (/** @type {unknown} */ _, /** @type {number} */ index) =>
    h(
      "div.item",
      { role: "group", "aria-label": `${labels.label} ${index + 1}` },
      children(form, field, isList ? [...path, index] : path),
      button(`Remove this ${noun}`, () => set(list.toSpliced(index, 1))),
    );
  return fieldset(
    labels,
    list.map(item),
    button([icon("plus"), `Add ${noun}`], () => set([...list, {}])),
  );
}

/** @param {Form} form @param {Path} path @param {Labels} labels */
function users({ draft }, path, labels) {
  /** @type {User[]} */
  const list = (draft.get(path) ?? []).map((/** @type {any} */ it) => (it instanceof User ? it : new User(it)));
  const set = (/** @type {User[]} */ next) => draft.set(path, next.length ? next : undefined);
  const row = (/** @type {User} */ user, /** @type {number} */ index) => {
    const edit = (/** @type {Partial<User>} */ change) => set(list.with(index, Object.assign(user, change)));
    const isStored = Boolean(user.stored);
    return h(
      "div.credentials",
      textInput(user.name, (name) => edit({ name }), {
        "aria-label": "User name",
        placeholder: "User name",
        readonly: isStored,
      }),
      textInput(user.password, (password) => edit({ password, hash: "" }), {
        type: "password",
        autocomplete: "new-password",
        "aria-label": isStored ? `New password of ${user.name}` : "Password",
        placeholder: isStored ? "Unchanged" : "Password",
      }),
      button(icon("close"), () => set(list.toSpliced(index, 1)), {
        class: "quiet",
        "aria-label": `Remove user ${user.name}`,
      }),
    );
  };
  return fieldset(
    labels,
    list.map(row),
    button([icon("plus"), "Add user"], () => set([...list, new User()])),
  );
}

/** @param {Form} form @param {Api.Field} field @param {Path} path @param {Labels} labels @param {{placeholder?: string, choices?: string[]}} custom */
function text(form, field, path, labels, { placeholder, choices = [] }) {
  const { draft, syntaxes } = form;
  const [value, [example]] = [draft.get(path), field.examples];
  const syntax = syntaxes.get(labels.id) ?? syntaxOf(field, value);
  const shown = draft.texts.get(labels.id) ?? (value === undefined ? "" : syntax.show(value));
  const type = (/** @type {string} */ typed) => {
    syntaxes.set(labels.id, syntax);
    draft.type(path, typed, (it) => (it.trim() ? syntax.parse(it) : undefined));
  };
  if (field.secret && value === REDACTED && !draft.texts.has(labels.id)) {
    const replace = button("Replace", () => type(""), { id: labels.id, "aria-label": `Replace ${labels.label}` });
    return labelled(labels, h("div.stored", icon("lock"), h("span", "Stored encrypted"), replace));
  }
  const rows = syntax.rows ?? (`${example}${shown}`.includes("\n") ? 3 : undefined);
  const sample = example !== undefined && !field.secret && `e.g. ${syntax.show(example).split("\n")[0]}`;
  const note = /^(none|false|required)/.test(field.default) ? "" : `Default: ${field.default}.`;
  const help = [labels.help, syntax.hint, note].filter(Boolean).join(" ");
  const props = {
    ...described(labels),
    rows,
    placeholder: placeholder ?? sample,
    ...(field.secret && !rows && { type: "password", autocomplete: "new-password" }),
  };
  const unused = choices.filter((name) => !shown.split("\n").includes(name));
  const add = (/** @type {string} */ name) => type(`${shown.trim()}\n${name}`.trim());
  return labelled({ ...labels, help }, [
    textInput(shown, type, props),
    syntax.hint !== "As JSON." && suggestions(unused, add),
  ]);
}
