// Labelled inputs, for all forms.

import { errorText, prose, VERBATIM } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { h, withValue } from "../lib/dom.js";

/** @import { Child, Props } from "../lib/dom.js" */
/** @typedef {{id: string, label: string, help?: string, error?: import("../lib/api.js").ApiError | null}} Labels */

/** The attributes that tie a control to its label and help. @param {Labels} labels */
export function described({ id, error }) {
  return { id, "aria-invalid": String(Boolean(error)), "aria-describedby": `${id}-help` };
}

/** The error, or else the help. @param {Labels} labels */
export function helpText({ id, help = "", error }) {
  const props = { id: `${id}-help`, class: error && "bad", "aria-live": "polite" };
  return h("div.help", props, error ? errorText(error) : help && prose(help));
}

/** @param {Labels} labels @param {Child} control */
export function labelled(labels, control) {
  return h("div.field", h("label", { for: labels.id }, labels.label), control, helpText(labels));
}

/** With `rows` it is a text area that grows. @param {string} value @param {(text: string) => void} set @param {Props} props */
export function textInput(value, set, props) {
  const rows = props.rows && Math.max(props.rows, Math.min(8, value.split("\n").length));
  return h(rows ? "textarea.mono" : "input.mono", { value, oninput: withValue(set), ...VERBATIM, ...props, rows });
}

/** A field that edits `state[name]`. @param {Record<string, any>} state @param {string} name @param {string} label */
export function textField(state, name, label, help = "", props = {}) {
  const labels = { id: `field-${name}`, label, help };
  const set = (/** @type {string} */ text) => Object.assign(state, { [name]: text });
  return labelled(labels, textInput(state[name], set, { ...described(labels), ...props }));
}

/** @param {Child} label @param {boolean} checked @param {(checked: boolean) => void} set @param {Props} [props] */
export function checkbox(label, checked, set, props = {}) {
  const onchange = (/** @type {{target: HTMLInputElement}} */ event) => set(event.target.checked);
  return h("label.check", h("input", { type: "checkbox", checked, onchange, ...props }), h("span", label));
}

/** Buttons that each enter a value. @param {string[]} values @param {(value: string) => void} choose */
export function suggestions(values, choose) {
  const tag = (/** @type {string} */ value) =>
    h("button.tag", { type: "button", onclick: () => choose(value) }, `+ ${value}`);
  return values.length > 0 && h("div.tags", values.slice(0, 12).map(tag));
}

/**
 * Settings that are shown only while their group is expanded.
 * @param {{key: string, title: string, summary: Child, isOpen: boolean, toggle: () => unknown}} header
 * @param {() => Child} body
 */
export function group({ key, title, summary, isOpen, toggle }, body) {
  const props = { type: "button", "aria-expanded": String(isOpen), "aria-label": title, onclick: toggle };
  const header = h("button", props, icon("chevron"), h("span", title), h("span.tags", summary));
  return h("div.group", { key }, header, isOpen && h("div.settings", body()));
}

/** A field that edits `form.search`. @param {{search: string}} form */
export function settingFinder(form) {
  const input = textInput(form.search, (search) => Object.assign(form, { search }), {
    placeholder: "Find a setting",
    "aria-label": "Find a setting",
    onkeydown: (/** @type {KeyboardEvent} */ event) => event.key === "Enter" && event.preventDefault(),
  });
  return h("div.search", icon("search"), input);
}

/** Text in lower case, with a space for each separator. @param {string} text */
export function searchable(text) {
  const words = text.toLowerCase().split(/[\s._-]+/);
  return words.join(" ").trim();
}

/** The items of a list, one per line or separated by commas. @param {string} text */
export function items(text) {
  return text.split(/[,\n]/).flatMap((item) => item.trim() || []);
}
