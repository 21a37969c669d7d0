// The warnings of a dry run, and the consent that a change needs if it weakens a protection or closes a route.

import { notice, prose } from "../components/basics.js";
import { openForm } from "../components/overlays.js";
import { ApiError, call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized } from "../lib/format.js";
import { checkbox } from "./inputs.js";

/** @typedef {Pick<Api.DryRun, "weakens" | "closes" | "warnings">} Effects */

/** @type {Effects} */
export const NO_EFFECTS = { weakens: [], closes: [], warnings: [] };

/** @param {Effects} effects @param {string} noun @param {string} action @param {{isAgreed: boolean}} consent */
export function effectNotices({ weakens, closes, warnings }, noun, action, consent) {
  const losses = weakens.filter((item) => !closes.includes(item));
  const label = losses.length ? `${action} with less protection` : `${action} and close routes`;
  const agree = (/** @type {boolean} */ isAgreed) => Object.assign(consent, { isAgreed });
  const listed = (/** @type {string[]} */ items) => items.map((item) => h("li", prose(`This ${noun} ${item}.`)));

  return [
    ...warnings.map((warning) => notice("warning", prose(capitalized(warning)))),
    closes.length > 0 && notice("error", [h("strong", "Closed routes answer 503."), h("ul", listed(closes))]),
    losses.length > 0 && notice("error", [h("strong", "This change weakens the protection."), h("ul", listed(losses))]),
    weakens.length > 0 && checkbox(label, consent.isAgreed, agree, { required: true }),
  ];
}

/** A change that cannot be checked needs consent too. @param {string} path @param {unknown} body @returns {Promise<Effects>} */
export async function dryRun(path, body) {
  try {
    return (await call("POST", path, { body })).data;
  } catch (error) {
    return {
      ...NO_EFFECTS,
      weakens: [`may lose a protection, since the check failed: ${ApiError.from(error).message}`],
    };
  }
}

/** A removal loses what a `bare` document in its place would lose. @param {string} path @param {unknown} bare */
export async function removalEffects(path, bare) {
  const { weakens, closes } = await dryRun(path, bare);
  return { ...NO_EFFECTS, weakens: weakens.filter((item) => !closes.includes(item)) };
}

/**
 * The form cannot be submitted without consent to `effects`, so its `submit` may send `confirm=true`.
 * @param {string} noun @param {Effects} effects @param {Parameters<typeof openForm>[0] & {action: string}} form
 */
export function openReviewedForm(noun, effects, form) {
  const consent = { isAgreed: false };
  openForm({ ...form, fields: () => [form.fields(), effectNotices(effects, noun, form.action, consent)].flat() });
}
