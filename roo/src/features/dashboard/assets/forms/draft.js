// A route or policy document while it is edited. A value that the user does not touch stays as it was read.

import { ApiError, call } from "../lib/api.js";

/** Field names and list indexes. @typedef {(string | number)[]} Path */

/** The API's placeholder for a stored secret. */
export const REDACTED = "<redacted>";
/** A valid hash that matches no password. Dry runs use it until the password is hashed. */
const STAND_IN = `{SHA}${"A".repeat(27)}=`;

/** The path as the API's errors write it, such as `rate_limit[1].by`. @param {Path} path */
export function pathText(path) {
  return path.map((part, index) => (typeof part === "number" ? `[${part}]` : index ? `.${part}` : part)).join("");
}

/** @param {unknown} value @returns {value is Record<string, any>} */
export function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** An error that is shown at a field. @param {string} field @param {string} message */
export function fieldError(field, message) {
  return new ApiError(0, "bad-field", message, null, field);
}

/** An entry of a list of users, with a password in plain text if one was typed. */
export class User {
  name = "";
  /** The stored hash, or its placeholder. */
  stored = "";
  password = "";
  /** The hash of `password`. */
  hash = "";

  constructor(entry = "") {
    [, this.name, this.stored] = /^([^:]*):?(.*)$/s.exec(entry) ?? [];
  }

  toJSON() {
    return `${this.name.trim()}:${this.password ? this.hash || STAND_IN : this.stored}`;
  }
}

export class Draft {
  /** What was typed, by field, where that differs from the value. @type {Map<string, string>} */
  texts = new Map();
  /** Why typed text is not a value, by field. @type {Map<string, string>} */
  errors = new Map();

  /** @param {Api.RouteDocument} document @param {() => void} onchange */
  constructor(document, onchange) {
    /** @type {Record<string, any>} */
    this.document = structuredClone(document);
    this.onchange = onchange;
  }

  /** @param {Path} path @returns {any} */
  get(path) {
    return path.reduce((value, part) => (typeof value === "object" ? value?.[part] : undefined), this.document);
  }

  /** `undefined` removes the field, and the objects that it leaves empty. @param {Path} path @param {unknown} value */
  set(path, value) {
    const [parentPath, name] = [path.slice(0, -1), path[path.length - 1]];
    let parent = this.get(parentPath);
    if (value !== undefined) {
      if (typeof parent !== "object" || parent === null) {
        parent = {};
        this.set(parentPath, parent);
      }
      parent[name] = value;
    } else if (isObject(parent)) {
      delete parent[name];
      if (typeof parentPath.at(-1) === "string" && !Object.keys(parent).length) this.set(parentPath, undefined);
    }
    this.onchange();
  }

  /** As `set`, and discards what was typed in the field and below it. @param {Path} path @param {unknown} value */
  replace(path, value) {
    const id = pathText(path);
    for (const map of [this.texts, this.errors]) {
      for (const key of map.keys())
        if (key === id || key.startsWith(`${id}.`) || key.startsWith(`${id}[`)) map.delete(key);
    }
    this.set(path, value);
  }

  /** @param {Path} path @param {string} text @param {(text: string) => unknown} parse may throw a `SyntaxError` */
  type(path, text, parse) {
    const id = pathText(path);
    this.texts.set(id, text);
    this.errors.delete(id);
    try {
      this.set(path, parse(text));
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      this.errors.set(id, error.message);
      this.onchange();
    }
  }

  /** Throws the first error in what was typed. */
  check() {
    for (const [field, message] of this.errors) throw fieldError(field, message);
  }

  /** Has the node hash each typed password. @param {Path} path */
  async hashPasswords(path = []) {
    const value = this.get(path);
    if (!(value instanceof User)) {
      if (typeof value !== "object" || value === null) return;
      for (const key of Array.isArray(value) ? value.keys() : Object.keys(value))
        await this.hashPasswords([...path, key]);
      return;
    }
    const [field, { name, password }] = [pathText(path), value];
    if (!name.trim() || name.includes(":")) throw fieldError(field, "enter a user name without a colon");
    if (!password && !value.stored) throw fieldError(field, `enter a password for \`${name}\``);
    if (!password || value.hash) return;
    try {
      const { data } = await call("POST", "/roo/v1/password-hash", { body: { password } });
      if (value.password === password) value.hash = data.hash;
    } catch (error) {
      throw ApiError.from(error).code === "bad-body" ? fieldError(field, ApiError.from(error).message) : error;
    }
  }
}
