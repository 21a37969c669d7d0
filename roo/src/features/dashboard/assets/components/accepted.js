// Accepting a finding, and the list of the accepted findings.

import { call, url } from "../lib/api.js";
import { h, withValue } from "../lib/dom.js";
import { author, NONE, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { isAdmin } from "../lib/session.js";
import { button, card, prose, time } from "./basics.js";
import { openForm, showToast } from "./overlays.js";
import { table } from "./table.js";

/** The node runs doctor's checks before it accepts a finding. */
const ACCEPT_TIMEOUT_MS = 60_000;

/** @param {Api.Finding} finding @param {() => unknown} [onAccepted] */
export function acceptButton({ id, message }, onAccepted) {
  if (!id || !isAdmin()) return null;

  const open = () => {
    let reason = "";
    const oninput = withValue((text) => {
      reason = text;
    });
    openForm({
      title: "Accept this finding",
      action: "Accept",
      fields: () => [
        h("p", prose(message)),
        h("p.hint", "If this setup is intended, Roo stops reporting it. You can undo that on the page Nodes."),
        h(
          "div.field",
          h("label", { for: "accept-reason" }, "Reason (optional)"),
          h("input", { id: "accept-reason", value: reason, oninput }),
        ),
      ],
      submit: async () => {
        await call("POST", "/roo/v1/accepted", { body: { ids: [id], reason }, timeout: ACCEPT_TIMEOUT_MS });
        showToast("ok", `Accepted ${id}`);
        onAccepted?.();
      },
    });
  };
  return button("Accept", open, { "aria-label": `Accept ${id}` });
}

/** @param {Api.Acceptance} acceptance @param {() => unknown} onUnaccepted */
function unacceptButton({ id, message }, onUnaccepted) {
  const open = () =>
    openForm({
      title: "Report this finding again",
      action: "Unaccept",
      fields: () => h("p", prose(message)),
      submit: async () => {
        await call("DELETE", url`/roo/v1/accepted/${id}`);
        showToast("ok", `${id} is no longer accepted`);
        onUnaccepted();
      },
    });
  return button("Unaccept", open, { "aria-label": `Unaccept ${id}` });
}

/** Nothing unless the user is an administrator and a finding is accepted. @param {() => unknown} onUnaccepted */
export function acceptedCard(onUnaccepted) {
  if (!isAdmin()) return null;
  /** @type {import("../lib/resources.js").Resource<{accepted: Api.Acceptance[]}>} */
  const { data } = use("/roo/v1/accepted");
  if (!data?.accepted.length) return null;

  const list = table(data.accepted, (row) => row.id, [
    ["Finding", ({ id, message }) => h("span.mono", { title: visible(message) }, visible(id)), "wrap"],
    ["By", ({ by }) => author(by) || NONE, "wide"],
    ["Since", ({ since }) => time(since), "wide"],
    ["Reason", ({ reason }) => h("span.muted", { title: visible(reason) }, visible(reason)), "grow"],
    ["", (row) => unacceptButton(row, onUnaccepted), "number"],
  ]);
  return card("Accepted findings", list);
}
