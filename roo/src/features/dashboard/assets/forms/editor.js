// The dialog that adds or edits a route or a policy. The API's dry run validates it, lists the changes and
// reports the protections that they weaken.

import { button, errorText, loaded, notice, prose } from "../components/basics.js";
import { openForm } from "../components/overlays.js";
import { ApiError, call } from "../lib/api.js";
import { h, render } from "../lib/dom.js";
import { counted } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { fieldError, isObject } from "./draft.js";
import { Form } from "./form.js";
import { described, labelled, textInput } from "./inputs.js";
import { effectNotices } from "./review.js";

/**
 * What is edited.
 * @typedef {object} Subject
 * @property {string} noun
 * @property {{name: string, document: Api.RouteDocument}} [stored] absent for a new one
 * @property {{label: string, help: string, placeholder: string}} nameField
 * @property {(name: string) => string} dryRun the API's path
 * @property {(field: Api.Field, name: string) => boolean} has whether it can have a field
 * @property {(name: string) => string} [destination] an example
 * @property {string} [note] shown before a change is saved
 * @property {(name: string, document: unknown, isConfirmed: boolean) => Promise<void>} write
 */

const TYPING_MS = 300;
const NAME = "editor-name";

class Editor {
  /** @type {Api.DryRun | null} */
  result = null;
  /** An error that no control shows. @type {ApiError | null} */
  error = null;
  /** The text of the JSON tab, while that is shown. @type {string | null} */
  json = null;
  isReviewing = false;
  isAgreed = false;
  /** Counts edits, so that a slow dry run cannot overwrite a newer result. */
  edits = 0;
  timer = 0;

  /** @param {Subject} subject */
  constructor(subject) {
    this.subject = subject;
    this.name = subject.stored?.name ?? "";
    this.form = new Form(subject.stored?.document ?? {}, () => this.edited());
  }

  edited() {
    this.edits += 1;
    this.result = null;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.validate(false).then(render), TYPING_MS);
  }

  hasEdits() {
    return JSON.stringify(this.form.draft.document) !== JSON.stringify(this.subject.stored?.document ?? {});
  }

  /** @returns {Api.RouteDocument} */
  document() {
    if (this.json === null) {
      this.form.draft.check();
      return this.form.draft.document;
    }
    try {
      const document = JSON.parse(this.json.trim() || "{}");
      if (isObject(document)) return document;
    } catch (error) {
      throw fieldError("json", `this is not valid JSON: ${/** @type {Error} */ (error).message}`);
    }
    throw fieldError("json", 'write a JSON object, such as `{"compress": true}`');
  }

  /** @param {boolean} isFinal whether an unfinished field is an error already */
  async validate(isFinal) {
    const [edits, name] = [this.edits, this.name.trim()];
    /** @type {[ApiError | null, Api.DryRun | null]} */
    let [error, result] = [null, null];
    try {
      // A browser would resolve a path segment of dots.
      const hasName = /[^.]/.test(name);
      if (isFinal && !hasName)
        throw fieldError(NAME, `enter a value such as \`${this.subject.nameField.placeholder}\``);
      if (isFinal && this.json === null) {
        this.form.checkProtections();
        await this.form.draft.hashPasswords();
      }
      const body = this.document();
      if (hasName) result = (await call("POST", this.subject.dryRun(name), { body })).data;
    } catch (thrown) {
      error = ApiError.from(thrown);
    }
    if (edits !== this.edits) return null;
    this.result = result;
    this.show(error, isFinal);
    return result;
  }

  /** @param {ApiError | null} error @param {boolean} isFinal */
  show(error, isFinal) {
    [this.error, this.form.problem] = [null, null];
    if (!error) return;
    const isOfName = error.field === NAME || ["bad-origin", "reserved-host"].includes(error.code);
    const place = this.json === null ? this.form.locate(error.field ?? "") : undefined;
    const id = isOfName ? NAME : this.json !== null && error.code.startsWith("bad-") ? "json" : place?.id;
    if (!id) this.error = error;
    if (!id || (place && !place.isFilled && !isFinal)) return;
    // At its control, a message needs no path.
    if (place) {
      const message = error.message.replace(/^the route document is not valid: /, "");
      const [, name, index, rest] = /^"?([\w.[\]]+?)(\[\d+\])?"?( .*)$/s.exec(message) ?? [];
      error.message = name === id ? `${index ? "one entry" : "this"}${rest}` : message;
    }
    this.form.problem = { id, error };
    if (!isFinal) return;
    if (place) this.form.reveal(place.field);
    setTimeout(() => document.getElementById(id)?.focus());
  }

  /** @param {boolean} isJson */
  async switchTab(isJson) {
    if (isJson === (this.json !== null)) return;
    try {
      if (isJson) await this.form.draft.hashPasswords();
      const document = this.document();
      this.json = isJson ? JSON.stringify(document, null, 2) : null;
      if (!isJson) this.form = new Form(document, () => this.edited());
      this.edited();
    } catch (error) {
      clearTimeout(this.timer);
      this.show(ApiError.from(error), true);
    }
  }

  /** Resolves to `false` while the dialog stays open. */
  async submit() {
    if (!this.isReviewing) {
      clearTimeout(this.timer);
      this.edits += 1;
      const result = await this.validate(true);
      if (!result) return false;
      // If the name of a new route is taken, the write says so, and replaces nothing.
      const isFree = result.changes.every(({ from }) => from === null);
      if (this.subject.stored || (isFree && (result.warnings.length || result.weakens.length))) {
        [this.isReviewing, this.isAgreed] = [true, false];
        return false;
      }
    }
    const { rule, name = "" } = this.result ?? {};
    return this.subject.write(rule ?? name, this.document(), this.isReviewing && this.isAgreed);
  }

  /** @param {Api.DryRun} result */
  review({ changes, ...effects }) {
    const { noun, note } = this.subject;
    const text = (/** @type {unknown} */ value) =>
      [value]
        .flat()
        .map((item) => (typeof item === "string" ? item : JSON.stringify(item)))
        .join(", ") || "[]";
    const lines = changes.flatMap(({ field, from, to }) => [
      from !== null && h("del", `${field}: ${text(from)}`),
      to !== null && h("ins", `${field}: ${text(to)}`, text(from) === text(to) && " (new secret)"),
    ]);
    return h(
      "div.review",
      { tabindex: -1, oncreate: (/** @type {HTMLElement} */ element) => element.focus() },
      h("h3", "Changes"),
      changes.length ? h("div.diff", lines) : h("p.muted", "Nothing has changed."),
      note && notice("info", prose(note)),
      effectNotices(effects, noun, "Save", this),
    );
  }

  /** @param {string} id @param {Subject["nameField"]} field @param {string} value @param {"name" | "json"} member */
  textField(id, { label, help, placeholder }, value, member, props = {}) {
    const labels = { id, label, help, error: this.form.errorAt(id) };
    const set = (/** @type {string} */ text) => Object.assign(this, { [member]: text }).edited();
    return labelled(labels, textInput(value, set, { ...described(labels), placeholder, ...props }));
  }

  view() {
    const { subject, form, json, result, name } = this;
    /** @type {import("../lib/resources.js").Resource<Api.Field[]>} */
    const table = use("/roo/v1/fields", { every: 3600 });
    if (this.isReviewing && result) return this.review(result);
    const tab = (/** @type {string} */ label, /** @type {boolean} */ isJson) => {
      const props = { type: "button", "aria-pressed": String(isJson === (json !== null)) };
      return h("button", { ...props, onclick: () => this.switchTab(isJson) }, label);
    };
    const controls = (/** @type {Api.Field[]} */ all) => {
      form.fields = all.filter((field) => subject.has(field, name.trim()) || form.isSet(field.path));
      return h(
        "div.fields",
        subject.destination && form.destinations(subject.destination(name.trim())),
        form.protections(),
        form.settings(),
      );
    };
    const jsonField = { label: "Document", help: "`<redacted>` keeps a stored secret.", placeholder: "{}" };
    return [
      h("div.segmented.tabs", { role: "group", "aria-label": "View" }, tab("Form", false), tab("JSON", true)),
      !subject.stored && this.textField(NAME, subject.nameField, name, "name", { autofocus: true }),
      json === null ? loaded(table, controls) : this.textField("json", jsonField, json, "json", { rows: 16 }),
    ];
  }

  /** The state of the dry run, or the way back from the review. */
  footer() {
    if (this.isReviewing) return button("Back", () => Object.assign(this, { isReviewing: false }));
    const { error, result } = this;
    if (error) return notice("error", errorText(error));
    if (this.form.problem) return h("span.status.error", "A field is not valid");
    if (result?.closes.length) return h("span.status.warning", "A route would be closed");
    if (result?.weakens.length && this.subject.stored) return h("span.status.warning", "Less protection");
    if (result?.warnings.length)
      return h("span.status.warning", `${counted(result.warnings.length, "warning")} to review`);
    return result && h("span.status.ok", `${result.rule ?? result.name} is valid`);
  }
}

/** @param {Subject} subject */
export function openEditor(subject) {
  const editor = new Editor(subject);
  const { noun, stored } = subject;
  const [next, confirm] = stored ? ["Review changes", "Save"] : [`Add ${noun}`, "Add anyway"];
  openForm({
    title: stored ? `Edit ${stored.name}` : `Add a ${noun}`,
    action: () => (editor.isReviewing ? confirm : next),
    fields: () => h("div.fields.editor", editor.view()),
    footer: (hasFailed) => (editor.isReviewing || !hasFailed) && editor.footer(),
    hasEdits: () => editor.hasEdits(),
    submit: () => editor.submit(),
  });
}

/** Explains a write whose `prev_revision` did not hold. @param {unknown} error @param {string} what @param {boolean} isNew */
export function explainConflict(error, what, isNew) {
  if (!["conflict", "not-found"].includes(ApiError.from(error).code)) return error;
  return isNew
    ? new ApiError(412, "conflict", `this ${what} exists already`, "open it from the list to edit it")
    : new ApiError(412, "conflict", `somebody else has changed this ${what}`, "cancel, and edit the new version");
}
