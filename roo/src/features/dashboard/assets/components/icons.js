// Icons as strokes on a 16 by 16 grid.

import { h } from "../lib/dom.js";

const CIRCLE = "M14.25 8a6.25 6.25 0 1 1-12.5 0 6.25 6.25 0 0 1 12.5 0";

const PATHS = {
  overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  traffic: "M5 13.5v-11M2.25 5.25 5 2.5l2.75 2.75M11 2.5v11M8.25 10.75 11 13.5l2.75-2.75",
  routes: "M1.5 8H5c3 0 2-4 5-4h4M5 8c3 0 2 4 5 4h4M12 2l2 2-2 2M12 10l2 2-2 2",
  explain: `${CIRCLE}M10.5 5.5 9.2 9.2 5.5 10.5 6.8 6.8z`,
  bans: `${CIRCLE}M3.6 3.6l8.8 8.8`,
  certificates: "M8 1.75 2.75 3.5v4c0 3.3 2.2 5.6 5.25 6.75 3.05-1.15 5.25-3.45 5.25-6.75v-4zM5.8 8l1.6 1.6 2.8-3",
  services: "M8 1.75 2.25 4.75v6.5l5.75 3 5.75-3v-6.5zM2.25 4.75 8 7.75l5.75-3M8 7.75v6.5",
  hosts: "M2.25 2.75h11.5v8H2.25zM5.5 13.75h5M8 10.75v3",
  nodes: "M2.25 2.25h11.5v4.5H2.25zM2.25 9.25h11.5v4.5H2.25zM4.75 4.5h.5M4.75 11.5h.5",
  keys: "M8.25 10.75a3 3 0 1 1-6 0 3 3 0 0 1 6 0M7.4 8.6l6-6M11.5 4.5l2 2",
  profile: "M2 3h12M2 6.3h9M2 9.7h4M8.5 9.7H11M2 13h2",
  policies: "M2 4.5h6M11.5 4.5H14M2 11.5h2.5M8 11.5h6M8 2.75h3.5v3.5H8zM4.5 9.75H8v3.5H4.5z",
  sites: "M3.25 1.75h6l3.5 3.5v9h-9.5zM9 1.75V5.5h3.75M5.75 8.5h4.5M5.75 11h4.5",
  domains: `${CIRCLE}M1.75 8h12.5M8 1.75c-3.3 3.3-3.3 9.2 0 12.5 3.3-3.3 3.3-9.2 0-12.5`,
  tokens: "M1.75 3.75h12.5v8.5H1.75zM4.25 6.5h2.5v3h-2.5zM9 7h3M9 9.25h2",
  settings:
    "M12.5 8a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0M9.5 8a1.5 1.5 0 1 1-3 0 1.5 1.5 0 0 1 3 0M8 1.5v2M8 12.5v2M2.4 4.75l1.7 1M11.9 10.25l1.7 1M2.4 11.25l1.7-1M11.9 5.75l1.7-1",
  chevron: "M6 3.5 10.5 8 6 12.5",
  menu: "M2.5 4h11M2.5 8h11M2.5 12h11",
  search: "M11.75 7a4.75 4.75 0 1 1-9.5 0 4.75 4.75 0 0 1 9.5 0M10.5 10.5 14 14",
  plus: "M8 3v10M3 8h10",
  close: "M4 4l8 8M12 4l-8 8",
  lock: "M3.75 7.25h8.5v6.5h-8.5zM5.5 7.25V4.75a2.5 2.5 0 0 1 5 0v2.5",
  theme: `${CIRCLE}M8 1.75v12.5M8 5.5l3-2.7M8 9l5.2-4.3M8 12.5l6.1-5`,
  keyboard: "M1.75 3.75h12.5v8.5H1.75zM4.5 6.5h.1M8 6.5h.1M11.5 6.5h.1M5 9.75h6",
  logout: "M6.5 2.25H2.75v11.5H6.5M6.5 8h7.5M11 5l3 3-3 3",
  ok: `${CIRCLE}M5.4 8.2l1.8 1.8 3.4-3.8`,
  warning: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.5v.1",
  error: `${CIRCLE}M8 4.75v3.75M8 11v.1`,
  info: `${CIRCLE}M8 7.5v3.75M8 5v.1`,
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: PATHS[name] }));
}
