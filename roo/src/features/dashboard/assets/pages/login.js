// The login form.

import { button, errorText, notice, prose } from "../components/basics.js";
import { ApiError } from "../lib/api.js";
import { h, onSubmit, withValue } from "../lib/dom.js";
import { auth, dismissLogin, logIn } from "../lib/session.js";

let token = "";
/** @type {ApiError | null} */
let error = null;

async function submit() {
  try {
    await logIn(token.trim());
    [token, error] = ["", null];
  } catch (thrown) {
    error = ApiError.from(thrown);
  }
}

export function loginPage() {
  const input = h("input.mono", {
    id: "token",
    type: "password",
    required: true,
    autocomplete: "current-password",
    value: token,
    oninput: withValue((text) => {
      token = text;
    }),
    oncreate: (/** @type {HTMLElement} */ element) => element.focus(),
  });
  const help = "`roo token` prints the root token, and `roo token add NAME` creates one with fewer rights.";
  return h(
    "main.centered",
    h(
      "form.card.login",
      { onsubmit: onSubmit(auth.usesSso ? async () => location.reload() : submit) },
      h("img", { src: "/roo/ui/logo.svg", alt: "", width: 40, height: 40 }),
      h("h1", "Log in to Roo"),
      auth.hasExpired && notice("info", "Your session has ended. Log in again to continue."),
      !auth.usesSso && h("div.field", h("label", { for: "token" }, "Token"), input, h("div.help", prose(help))),
      error && notice("error", errorText(error)),
      h("button.button.primary", "Log in"),
      auth.session && button("Continue without logging in", dismissLogin, { class: "quiet" }),
    ),
  );
}
