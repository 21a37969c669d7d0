// The warnings of a dry run, and the consent that a change needs if it weakens a protection.

import { notice, prose } from "../components/basics.js";
import { openForm } from "../components/overlays.js";
import { ApiError, call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized } from "../lib/format.js";
import { checkbox } from "./inputs.js";

/** @typedef {Pick<Api.DryRun, "weakens" | "closes" | "warnings">} Effects */

/** Whether the node refuses the write without `confirm=true`. @param {Effects} effects */
export function needsConsent({ weakens, closes }) {
  return weakens.length > closes.length;
}

/** @param {Effects} effects @param {string} noun @param {string} action @param {{isAgreed: boolean}} consent */
export function effectNotices({ weakens, closes, warnings }, noun, action, consent) {
  const losses = weakens.filter((item) => !closes.includes(item));
  const label = `${action} with less protection`;
  const agree = (/** @type {boolean} */ isAgreed) => Object.assign(consent, { isAgreed });
  const listed = (/** @type {string[]} */ items) => items.map((item) => h("li", prose(`This ${noun} ${item}.`)));

  return [
    ...warnings.map((warning) => notice("warning", prose(capitalized(warning)))),
    closes.length > 0 && notice("error", [h("strong", "Closed routes answer 503."), h("ul", listed(closes))]),
    losses.length > 0 && notice("error", [h("strong", "This change weakens the protection."), h("ul", listed(losses))]),
    losses.length > 0 && checkbox(label, consent.isAgreed, agree, { required: true }),
  ];
}

/** A change that cannot be checked needs consent too. @param {string} path @param {unknown} body @returns {Promise<Effects>} */
export async function dryRun(path, body) {
  try {
    return (await call("POST", path, { body })).data;
  } catch (error) {
    return {
      weakens: [`may lose a protection, since the check failed: ${ApiError.from(error).message}`],
      closes: [],
      warnings: [],
    };
  }
}

/**
 * The form cannot be submitted without consent to `effects`, so its `submit` may send `confirm=true`.
 * @param {string} noun @param {Effects} effects @param {Parameters<typeof openForm>[0] & {action: string}} form
 */
export function openReviewedForm(noun, effects, form) {
  const consent = { isAgreed: false };
  openForm({ ...form, fields: () => [form.fields(), effectNotices(effects, noun, form.action, consent)].flat() });
}
