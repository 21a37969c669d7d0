// How each kind of value in the field table is written as text, and read back.

import { isObject } from "./draft.js";
import { items } from "./inputs.js";

/** @typedef {{fits: (value: any) => boolean, show: (value: any) => string, parse: (text: string) => unknown, hint?: string, rows?: number}} Syntax */

/** @type {Syntax} */
const TEXT = { fits: (value) => typeof value !== "object", show: String, parse: (text) => text };

/** @type {Syntax} */
const WORD = { ...TEXT, parse: (text) => text.trim() };

/** @type {Syntax} */
const LIST = {
  fits: (value) => Array.isArray(value) && value.length > 0 && value.every((it) => TEXT.fits(it) && !/[,\n]/.test(it)),
  show: (value) => value.join("\n"),
  parse: items,
  hint: "One per line.",
  rows: 1,
};

/** @type {Syntax} */
const MAP = {
  fits: (value) =>
    isObject(value) && Object.values(value).every((it) => [it].flat().every((one) => typeof one === "string")),
  show: (value) =>
    Object.entries(value)
      .flatMap(([name, values]) => [values].flat().map((one) => `${name}: ${one}`))
      .join("\n"),
  parse: (text) => {
    const entries = new Map();
    for (const line of text.split("\n").filter((line) => line.trim())) {
      // A name may be a URL, as that of a claim.
      const [, name, value] = /^(.+?): (.*)$/.exec(line) ?? /^(.+?):(.*)$/.exec(line) ?? [];
      if (!name) throw new SyntaxError(`write \`${line.trim()}\` as \`Name: value\``);
      const earlier = entries.get(name.trim());
      entries.set(name.trim(), earlier === undefined ? value.trim() : [earlier, value.trim()].flat());
    }
    return Object.fromEntries(entries);
  },
  hint: "One `Name: value` per line.",
  rows: 1,
};

/** For values that no other syntax can show unchanged, and for unknown kinds. @type {Syntax} */
const JSON_TEXT = { fits: () => true, show: JSON.stringify, parse: JSON.parse, hint: "As JSON.", rows: 2 };

/** @type {Record<string, Syntax>} */
const SYNTAX = {
  text: TEXT,
  regex: TEXT,
  pem: { ...TEXT, rows: 3 },
  duration: WORD,
  size: WORD,
  number: { ...TEXT, parse: (text) => (/^\s*-?\d{1,15}\s*$/.test(text) ? Number(text) : text.trim()) },
  "flag-or-text": { ...TEXT, parse: (text) => (/^(true|false)$/.test(text.trim()) ? JSON.parse(text) : text.trim()) },
  words: LIST,
  methods: LIST,
  "header-names": LIST,
  networks: LIST,
  statuses: LIST,
  destinations: LIST,
  map: MAP,
  "multi-map": MAP,
  conditions: MAP,
};

/** @param {Api.Field} field @param {unknown} value */
export function syntaxOf({ kind }, value) {
  const syntax = SYNTAX[kind];
  return syntax && (value === undefined || syntax.fits(value)) ? syntax : JSON_TEXT;
}
