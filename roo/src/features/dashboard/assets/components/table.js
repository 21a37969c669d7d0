// Tables and their paging. No table holds more than one page, whatever the size of the cluster.

import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { param, setParams } from "../lib/router.js";
import { button } from "./basics.js";

/** @import { Child } from "../lib/dom.js" */
/** @import { Resource } from "../lib/resources.js" */

export const PAGE_SIZE = 50;

/**
 * A title, the content of a row's cell, and classes: `number` aligns right, `wide` and `wider` hide the column on
 * narrow screens, and `grow` takes the spare width and truncates. With `order`, the title sorts by that value.
 * @template T
 * @typedef {[title: string, cell: (row: T) => Child, classes?: string, order?: string]} Column
 */

/**
 * A click anywhere in a row follows its first link, or opens the row.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string} key
 * @param {Column<T>[]} columns
 */
export function table(rows, key, columns) {
  const titles = columns.map(([title, , classes, order]) =>
    order ? sortingTitle(title, classes, order) : h("th", { scope: "col", class: classes }, title),
  );
  const cells = (/** @type {T} */ row) => columns.map(([, cell, classes]) => h("td", { class: classes }, cell(row)));
  const body = rows.map((row) => h("tr", { key: key(row), onclick: followLink }, cells(row)));
  return h("div.table", h("table", h("thead", h("tr", titles)), h("tbody", body)));
}

/** Numbers start with the highest. @param {string} title @param {string | undefined} classes @param {string} order */
function sortingTitle(title, classes, order) {
  const [isActive, isReversed] = [(param("sort") || "rule") === order, Boolean(param("reverse"))];
  const direction = isReversed === Boolean(classes?.includes("number")) ? "ascending" : "descending";
  const onclick = () => setParams({ sort: order, reverse: isActive && !isReversed ? "1" : "", page: "" });
  const props = { scope: "col", class: classes, "aria-sort": isActive && direction };
  return h("th", props, h("button", { type: "button", onclick }, title));
}

/** @param {{target: Element, currentTarget: Element}} event */
function followLink({ target, currentTarget }) {
  const first = /** @type {HTMLElement | null} */ (currentTarget.querySelector("a, .disclosure"));
  if (!target.closest("a, button") && getSelection()?.isCollapsed) first?.click();
}

/** For each cursor, that of the page before. @type {Map<string, string>} */
const previousCursors = new Map();

export function pageNumber() {
  return Math.max(0, Number.parseInt(param("page"), 10) || 0);
}

/**
 * The footer of a list that the API pages by cursor.
 * @param {Resource<unknown>} resource
 * @param {number} shown rows on this page
 * @param {string | null | undefined} next the cursor of the next page
 * @param {number} [total]
 */
export function cursorPager({ isStale }, shown, next, total) {
  const [cursor, page] = [param("cursor"), pageNumber()];
  if (next && !isStale) previousCursors.set(next, cursor);
  const previous = previousCursors.get(cursor) ?? "";
  const back = cursor ? { cursor: previous, page: previous && String(page - 1) } : null;
  // While a page loads, `next` is still that of the one before.
  const forward = next ? { cursor: isStale ? cursor : next, page: String(isStale ? page : page + 1) } : null;
  return pager(shown, total, back, forward);
}

/** The same, from a response's paging headers. @param {Resource<unknown[]>} resource */
export function headerPager(resource) {
  const { data = [], headers } = resource;
  return cursorPager(resource, data.length, headers?.get("X-Roo-Cursor"), Number(headers?.get("X-Roo-Total")));
}

/** The footer of a list that the API pages by offset. @param {number} shown @param {number} total */
export function offsetPager(shown, total) {
  const page = pageNumber();
  const forward = (page + 1) * PAGE_SIZE < total ? { page: String(page + 1) } : null;
  return pager(shown, total, page ? { page: String(page - 1) } : null, forward);
}

/** One page of a list that the API returns whole. @template T @param {T[]} rows @param {(page: T[]) => Child} view */
export function paged(rows, view) {
  const last = Math.max(0, Math.ceil(rows.length / PAGE_SIZE) - 1);
  const page = Math.min(pageNumber(), last);
  const shown = rows.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE);
  const [back, forward] = [page - 1, page + 1].map((to) => (to < 0 || to > last ? null : { page: String(to) }));
  return h("div", view(shown), last > 0 && pager(shown.length, rows.length, back, forward, page));
}

/**
 * @param {number} shown
 * @param {number | undefined} total
 * @param {Record<string, string> | null} back the parameters of the previous page
 * @param {Record<string, string> | null} forward
 */
function pager(shown, total, back, forward, page = pageNumber()) {
  if (!back && !forward) return null;
  const first = page * PAGE_SIZE;
  const range =
    total === undefined ? `Page ${page + 1}` : `${count(first + 1)}–${count(first + shown)} of ${count(total)}`;
  const step = (/** @type {string} */ label, /** @type {Record<string, string> | null} */ params) =>
    button(label, () => params && setParams(params), { disabled: !params });
  return h("footer.pager", h("span.muted", shown > 0 && range), step("Previous", back), step("Next", forward));
}
