// Keyboard shortcuts. All controls also work with Tab and Enter.

import { h } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { mayAddRoutes } from "../lib/session.js";
import { facts } from "./basics.js";
import { openDialog } from "./overlays.js";
import { openRouteEditor } from "./route-editor.js";

/** @typedef {{path: string, title: string, key: string}} Destination */

/** @param {Destination[]} sections */
export function showShortcuts(sections) {
  /** @type {[string, string[]][]} */
  const rows = [
    ["Search", ["/"]],
    ["Next and previous row", ["j", "k"]],
    ["Add a route", ["n"]],
    ...sections.map(({ title, key }) => /** @type {[string, string[]]} */ ([`Go to ${title}`, ["g", key]])),
  ];
  const view = () => facts(rows.map(([action, keys]) => [action, keys.map((key) => h("kbd", key))]));
  openDialog("Keyboard shortcuts", view);
}

/** @param {number} step */
function focusRow(step) {
  const links = [...document.querySelectorAll("main tbody tr")].flatMap((row) => row.querySelector("a") ?? []);
  const index = links.findIndex((link) => link.matches(":focus"));
  links[Math.max(0, index + step)]?.focus();
}

function focusSearch() {
  /** @type {HTMLInputElement | null} */
  const field = document.querySelector("main input[type=search]");
  field?.focus();
  field?.select();
}

/** @param {Destination[]} sections */
export function listenForShortcuts(sections) {
  /** @type {Record<string, () => unknown>} */
  const actions = {
    "/": focusSearch,
    j: () => focusRow(1),
    k: () => focusRow(-1),
    n: () => mayAddRoutes() && openRouteEditor(),
    "?": () => showShortcuts(sections),
  };
  let previousKey = "";
  addEventListener("keydown", (event) => {
    const target = /** @type {Element} */ (event.target);
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog, .login")) return;
    let action;
    if (target.matches("input, textarea, select")) {
      if (event.key === "ArrowDown" && target.matches(".search input")) action = actions.j;
    } else {
      const section = previousKey === "g" && sections.find(({ key }) => key === event.key);
      action = section ? () => location.assign(href(section.path)) : actions[event.key];
      previousKey = event.key;
    }
    if (!action) return;
    event.preventDefault();
    action();
  });
}
