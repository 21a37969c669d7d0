// Live data. A view asks for a URL with `use`; it is fetched, and polled for as long as views ask for it.

import { ApiError, call } from "./api.js";
import { render } from "./dom.js";

const TICK_MS = 500;
const TYPING_MS = 120;

/**
 * @template T
 * @typedef {{data?: T, headers?: Headers, error?: ApiError, isStale?: boolean}} Resource `isStale`: of the slot's previous URL
 */

/**
 * @typedef {object} Options
 * @property {number} [every] seconds between polls
 * @property {string} [slot] URLs that share a slot show the previous one's data while they load
 * @property {boolean} [consumes] the node sends each item once, so `refresh` must not abort a poll
 * @property {boolean} [stored] the response depends only on the store: poll only after its revision has changed
 */

/** @type {Map<string, Poller>} */
const pollers = new Map();
/** The store's revision in the latest response. @type {string | null} */
let revision = null;

/** When the node last responded, and whether the latest call failed to reach it. */
export const connection = { lastResponse: Date.now(), isLost: false };

class Poller {
  /** @type {Resource<any>} */
  resource = {};
  /** @type {AbortController | null} */
  running = null;
  /** The store's revision when the data was requested. @type {string | null} */
  revision = null;
  due = 0;
  isUsed = true;

  /** @param {string} path @param {Options} options */
  constructor(path, options) {
    this.path = path;
    this.options = options;
  }

  get isDue() {
    const isCurrent = this.options.stored && this.revision === revision && !this.resource.error;
    return !this.running && !isCurrent && performance.now() >= this.due;
  }

  async load(delay = 0) {
    this.running?.abort();
    this.running = new AbortController();
    const { signal } = this.running;
    if (delay) await new Promise((resolve) => setTimeout(resolve, delay));
    this.revision = revision;
    const result = await call("GET", this.path, { signal }).catch(ApiError.from);
    if (signal.aborted) return;
    this.running = null;
    this.due = performance.now() + (this.options.every ?? 2) * 1000;
    if (result instanceof ApiError) {
      connection.isLost = result.code === "unreachable";
      // The last data stays visible while the node is away; a banner says how old it is.
      this.resource = connection.isLost ? { ...this.resource, error: result } : { error: result };
      if (connection.isLost) this.due = Math.min(this.due, performance.now() + 2000);
    } else {
      connection.isLost = false;
      revision = result.headers.get("X-Roo-Revision") ?? revision;
      this.resource = result;
    }
    if (!connection.isLost) connection.lastResponse = Date.now();
    render();
  }
}

/** The latest response for `path`; empty until the first one. @param {string} path @param {Options} [options] */
export function use(path, options = {}) {
  const slot = options.slot ?? path;
  let poller = pollers.get(slot);
  if (!poller) {
    poller = new Poller(path, options);
    pollers.set(slot, poller);
    poller.load();
  } else if (poller.path !== path) {
    poller.path = path;
    poller.resource = { ...poller.resource, isStale: true };
    poller.load(TYPING_MS);
  }
  poller.isUsed = true;
  return poller.resource;
}

/** Runs a view, and drops the resources that it no longer uses. @template T @param {() => T} view */
export function tracked(view) {
  for (const poller of pollers.values()) poller.isUsed = false;
  const result = view();
  for (const [slot, poller] of pollers) {
    if (poller.isUsed) continue;
    poller.running?.abort();
    pollers.delete(slot);
  }
  return result;
}

/** Fetches everything again, as after a write. */
export function refresh() {
  const repeatable = [...pollers.values()].filter((poller) => !poller.options.consumes);
  return Promise.all(repeatable.map((poller) => poller.load()));
}

setInterval(() => {
  if (document.hidden) return;
  for (const poller of pollers.values()) if (poller.isDue) poller.load();
}, TICK_MS);
