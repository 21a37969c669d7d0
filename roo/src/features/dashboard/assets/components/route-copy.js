// Copies or renames a route. The API does the work, because a page cannot read the route's secrets.

import { described, labelled, textInput } from "../forms/inputs.js";
import { call, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized } from "../lib/format.js";
import { href } from "../lib/router.js";
import { notice, prose } from "./basics.js";
import { openForm, showToast } from "./overlays.js";

/** @typedef {{rules: string[], losses: string[], warnings: string[]}} Copied */

const LABELS = {
  id: "new-name",
  label: "New host and path",
  help: "The new name gets this route's settings, passwords and policies, and the routes below its path.",
};

/** @param {string} rule @param {"Copy" | "Rename"} action */
export function openRouteCopy(rule, action) {
  const isRename = action === "Rename";
  let name = "";
  /** The last dry run, and the name that it was for. @type {(Copied & {name: string}) | null} */
  let preview = null;

  /** @param {string} text */
  function setName(text) {
    name = text;
  }

  /** @param {boolean} isDryRun @returns {Promise<Copied>} */
  async function send(isDryRun) {
    const path = url`/roo/v1/copy/${rule}?to=${name.trim()}&rename=${isRename}&dry_run=${isDryRun}`;
    // The user has reviewed the dry run's losses.
    const isConfirmed = !isDryRun && Boolean(preview?.losses.length);
    return (await call("POST", isConfirmed ? `${path}&confirm=true` : path)).data;
  }

  async function submit() {
    if (preview?.name !== name) {
      preview = { name, ...(await send(true)) };
      return false;
    }

    const [copy] = (await send(false)).rules;
    showToast("ok", `${isRename ? "Renamed" : "Copied"} ${rule} to ${copy}`);
    location.hash = href("routes", copy);
    return true;
  }

  const props = { ...described(LABELS), placeholder: "www.shop.example", autofocus: true, required: true };
  openForm({
    title: `${action} ${rule}`,
    action: () => (preview?.name === name ? action : "Review changes"),
    fields: () => [labelled(LABELS, textInput(name, setName, props)), preview?.name === name && review(preview)],
    submit,
  });
}

/** @param {Copied} copied */
function review({ rules, losses, warnings }) {
  const lines = rules.map((rule) => h("ins", rule));
  const notices = [
    ...losses.map((loss) => notice("error", prose(capitalized(loss)))),
    ...warnings.map((warning) => notice("warning", prose(capitalized(warning)))),
  ];
  return h("div.review", { role: "status" }, h("h3", "New routes"), h("div.diff", lines), notices);
}
