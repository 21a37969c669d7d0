// The modal dialog and the toast. There is at most one of each.

import { ApiError } from "../lib/api.js";
import { h, onSubmit, render } from "../lib/dom.js";
import { refresh } from "../lib/resources.js";
import { button, errorText, notice } from "./basics.js";
import { icon } from "./icons.js";

/** @import { Child } from "../lib/dom.js" */
/** @import { Tone } from "./basics.js" */

const TOAST_MS = 10_000;

/** @type {{title: string, view: () => Child, mayDismiss: () => boolean} | null} */
let dialog = null;
/** @type {{tone: Tone, message: Child, action?: [string, () => unknown]} | null} */
let toast = null;
let toastTimer = 0;

/** @param {string} title @param {() => Child} view @param {() => boolean} mayDismiss whether Escape closes it now */
export function openDialog(title, view, mayDismiss = () => true) {
  dialog = { title, view, mayDismiss };
  render();
}

export function closeDialog() {
  // The browser then returns the focus to the control that opened it.
  document.querySelector("dialog")?.close();
  dialog = null;
  render();
}

/**
 * Opens a form. It stays open with the API's error if `submit` fails.
 * @param {object} form
 * @param {string} form.title
 * @param {string | (() => string)} form.action the label of the submit button
 * @param {boolean} [form.isDestructive]
 * @param {() => Child} form.fields
 * @param {(hasFailed: boolean) => Child} [form.footer] shown beside the buttons
 * @param {() => boolean} [form.hasEdits] for edits that are not typed, such as a removed list item
 * @param {() => Promise<unknown>} form.submit resolves to `false` to stay open
 */
export function openForm({ title, action, isDestructive, fields, footer, hasEdits, submit }) {
  /** @type {ApiError | null} */
  let error = null;
  let isBusy = false;
  let hasInput = false;
  let isAsking = false;
  const onsubmit = onSubmit(async () => {
    if (isBusy) return;
    [isBusy, error] = [true, null];
    isAsking = false;
    const form = dialog;
    try {
      if ((await submit()) === false) return;
      if (dialog === form) closeDialog();
      refresh();
    } catch (thrown) {
      error = ApiError.from(thrown);
    } finally {
      isBusy = false;
    }
  });
  const recordInput = () => {
    error = null;
    hasInput = true;
    isAsking = false;
  };
  const keepEditing = () => {
    isAsking = false;
  };
  // A second Escape withdraws the question.
  const mayDismiss = () => {
    isAsking = !isAsking;
    return !hasInput && !hasEdits?.();
  };
  // An `oninput` would draw between a checkbox's `input` and `change` events, and undo the click.
  const oncreate = (/** @type {HTMLElement} */ form) => form.addEventListener("input", recordInput, { capture: true });
  const confirm = () => ({ class: isDestructive ? "danger" : "primary", "aria-busy": String(isBusy) });
  const actions = () =>
    h(
      "footer.actions",
      error && h("div.aside", notice("error", errorText(error))),
      footer && h("div.aside", footer(error !== null)),
      button("Cancel", closeDialog),
      h("button.button", confirm(), typeof action === "string" ? action : action()),
    );
  const view = () =>
    h("form", { onsubmit, oncreate }, h("div.fields", fields()), isAsking ? discardQuestion(keepEditing) : actions());
  openDialog(title, view, mayDismiss);
}

/** @param {() => void} keepEditing */
function discardQuestion(keepEditing) {
  const oncreate = (/** @type {HTMLElement} */ element) => element.focus();
  return h(
    "footer.actions",
    { key: "discard" },
    h("div.aside", { role: "alert" }, "Discard your changes?"),
    button("Discard", closeDialog, { class: "destructive" }),
    button("Keep editing", keepEditing, { class: "primary", oncreate }),
  );
}

function dismissDialog() {
  if (dialog?.mayDismiss()) closeDialog();
  else render();
}

// A page can prevent a dialog's `cancel` event only once in a row, so the key itself is handled.
addEventListener("keydown", (event) => {
  if (event.key !== "Escape" || event.isComposing || !document.querySelector("dialog")) return;
  event.preventDefault();
  dismissDialog();
});

/** Errors and toasts with an action stay until they are dismissed. @param {Tone} tone @param {Child} message @param {[string, () => unknown]} [action] */
export function showToast(tone, message, action) {
  toast = { tone, message, action };
  clearTimeout(toastTimer);
  if (tone !== "error" && !action) toastTimer = setTimeout(hideToast, TOAST_MS);
  render();
}

function hideToast() {
  toast = null;
  render();
}

/** Runs a write that needs no confirmation, and reports its outcome. @param {Promise<unknown>} write @param {string} done */
export async function report(write, done) {
  try {
    await write;
    showToast("ok", done);
  } catch (error) {
    showToast("error", errorText(ApiError.from(error)));
  }
  refresh();
}

export function overlays() {
  const dismiss = button(icon("close"), hideToast, { class: "quiet", "aria-label": "Dismiss" });
  const action = [toast?.action && button(...toast.action), dismiss];
  return [
    dialog && dialogView(dialog.title, dialog.view()),
    h("div.toast", { "aria-live": "polite" }, toast && notice(toast.tone, toast.message, action)),
  ];
}

/** @param {string} title @param {Child} body */
function dialogView(title, body) {
  const oncreate = (/** @type {HTMLDialogElement} */ element) => element.showModal();
  const own = dialog;
  // Browsers may close a dialog without a `cancel` event, and `close` comes only later.
  const onclose = () => dialog === own && closeDialog();
  const close = button(icon("close"), dismissDialog, { class: "quiet close", "aria-label": "Close" });
  return h(
    "dialog",
    { key: title, "aria-label": title, oncreate, oncancel: onclose, onclose },
    h("h2", title),
    body,
    close,
  );
}
