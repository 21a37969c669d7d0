// Hash routing: `#/section/item?parameters`.

import { render } from "./dom.js";

/** Where the user is. */
export function current() {
  const [, section = "", item = "", query = ""] = /^#\/([^/?]*)\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { section, item: decode(item), params: new URLSearchParams(query) };
}

/** @param {string} text */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** @param {string} name */
export function param(name) {
  return current().params.get(name) ?? "";
}

/** A link inside the dashboard. @param {string} section @param {Record<string, string>} [params] */
export function href(section, item = "", params = {}) {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value)).toString();
  const path = item && `/${encodeURIComponent(item).replaceAll("%3A", ":")}`;
  return `#/${section}${path}${query && `?${query}`}`;
}

/** A link to this page with other parameters. An empty value removes one. @param {Record<string, string>} changes */
export function withParams(changes) {
  const { section, item, params } = current();
  return href(section, item, { ...Object.fromEntries(params), ...changes });
}

/** Changes parameters without a new entry in the browser's history. @param {Record<string, string>} changes */
export function setParams(changes) {
  history.replaceState(null, "", withParams(changes));
  render();
}

addEventListener("hashchange", render);
