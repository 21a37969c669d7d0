// The key browser. It reads this node's copy of the store, so it works without a quorum.

import { card, empty, facts, loaded, pageHeader, searchField, segmented } from "../components/basics.js";
import { cursorPager, PAGE_SIZE, table } from "../components/table.js";
import { ROUTE_PREFIX, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, visible } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { param, withParams } from "../lib/router.js";

/** @import { Resource } from "../lib/resources.js" */

const RESERVED = "com.roo.";
const LAST_CHARACTER = "\u{10ffff}";
const PREVIEW_BYTES = 120;
const TEXT_BYTES_MAX = 64 * 1024;
const HEX_BYTES_MAX = 4096;

/** @param {string} prefix @param {string} cursor @param {string} slot @returns {Resource<Api.Entries>} */
function usePage(prefix, cursor, slot) {
  // A browser resolves `.` and `..` in a path, even if encoded. Start just before such keys instead.
  const isDots = prefix === "." || prefix === "..";
  const after = cursor || (isDots ? `${prefix.slice(1)}-${LAST_CHARACTER}` : "");
  const path = url`/roo/v1/kvs/${isDots ? "" : prefix}?meta=1&level=stale&limit=${PAGE_SIZE}&cursor=${after}`;
  return use(path, { slot, stored: true });
}

export function keysPage() {
  const prefix = param("prefix");
  const first = usePage(prefix, param("cursor"), "keys");
  // Without a prefix, Roo's own keys are skipped: there can be thousands among a few of the user's.
  const isSkipping = !prefix && first.data?.cursor?.startsWith(RESERVED);
  const last = isSkipping ? usePage("", RESERVED + LAST_CHARACTER, "keys after Roo's") : first;
  const isListed = (/** @type {Api.Entry} */ { key }) => (prefix ? key.startsWith(prefix) : !key.startsWith(RESERVED));
  const entries = Object.values({ ...first.data?.results, ...last.data?.results }).filter(isListed);
  // JavaScript puts the keys that look like integers first.
  entries.sort((one, other) => (one.key < other.key ? -1 : 1));
  const selected = entries.find(({ key }) => key === param("key"));
  const list = loaded(last, ({ cursor }) => [
    entries.length ? entryTable(entries) : empty("No keys here", "Change the prefix, or run `roo kv put KEY VALUE`."),
    cursorPager(last, entries.length, cursor?.startsWith(prefix) ? cursor : null),
  ]);
  const groups = segmented("Keys", "prefix", [
    ["", "Yours"],
    [ROUTE_PREFIX, "Routes"],
    [RESERVED, "Internal"],
  ]);
  return [
    pageHeader("Keys", "The replicated store, as this node has it. Roo's own secrets are hidden."),
    h("div.toolbar", searchField("Key prefix", "prefix"), groups),
    h("div", { class: selected && "columns with-details" }, h("div.card", list), selected && details(selected)),
  ];
}

/** @param {Api.Entry} entry */
function size({ value }) {
  return (value.length / 4) * 3 - (value.slice(-2).split("=").length - 1);
}

/** The first bytes of a value. @param {Api.Entry} entry @param {number} limit */
function head({ value }, limit) {
  return Uint8Array.from(atob(value.slice(0, Math.ceil(limit / 3) * 4)), (byte) => byte.charCodeAt(0));
}

/** The start of a value, or `null` if it is not UTF-8. @param {Api.Entry} entry @param {number} limit */
function text(entry, limit) {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(head(entry, limit), { stream: size(entry) > limit });
  } catch {
    return null;
  }
}

/** @param {Api.Entry[]} entries */
function entryTable(entries) {
  const link = (/** @type {Api.Entry} */ { key }) =>
    h("a.mono", { href: withParams({ key }), "aria-current": key === param("key") && "true" }, visible(key));
  const preview = (/** @type {Api.Entry} */ entry) => {
    const start = text(entry, PREVIEW_BYTES);
    return start ? h("span.mono.muted", visible(start)) : h("span.faint", start === null ? "binary" : absence(entry));
  };
  return table(entries, (entry) => entry.key, [
    ["Key", link, "grow"],
    ["Value", preview, "grow wide"],
    ["Size", (entry) => entry.value && bytes(size(entry)), "number"],
    ["Revision", (entry) => count(entry.mod_revision), "number wider"],
  ]);
}

/** @param {Api.Entry} entry */
function absence({ key }) {
  return key.startsWith(RESERVED) ? "hidden" : "empty";
}

/** @param {Api.Entry} entry */
function details(entry) {
  const start = text(entry, TEXT_BYTES_MAX);
  const limit = start === null ? HEX_BYTES_MAX : TEXT_BYTES_MAX;
  const hex = () => Array.from(head(entry, limit), (byte) => byte.toString(16).padStart(2, "0")).join(" ");
  const lines = start?.split("\n").map(visible).join("\n");
  const body = [
    facts([
      ["Key", h("span.mono", visible(entry.key))],
      ["Version", count(entry.version)],
      ["Revision", `${count(entry.mod_revision)}, created at ${count(entry.create_revision)}`],
      ["Lease", entry.lease],
    ]),
    h("pre.value", { tabindex: 0, class: !entry.value && "faint" }, entry.value ? (lines ?? hex()) : absence(entry)),
    size(entry) > limit && h("p.footnote.padded", `The first ${bytes(limit)} of ${bytes(size(entry))}.`),
  ];
  return card("Entry", body, h("a.button", { href: withParams({ key: "" }) }, "Close"));
}
