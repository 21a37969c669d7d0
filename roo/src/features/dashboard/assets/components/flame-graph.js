// A flame graph of folded stacks, with the root at the top.

import { h } from "../lib/dom.js";
import { percent } from "../lib/format.js";

/** @typedef {{name: string, total: number, parent: Frame | null, children: Map<string, Frame>}} Frame */

const ROW_PX = 20;
/** Narrower frames are not drawn until the user zooms in. This bounds the number of elements. */
const WIDTH_MIN = 0.004;

export class FlameGraph {
  /**
   * @param {string} folded one `frame;frame value` per line
   * @param {(value: number) => string} format
   * @param {boolean} showsRuntime otherwise frames of the async runtime and the standard library stay only at the ends of a stack
   */
  constructor(folded, format, showsRuntime) {
    this.format = format;
    /** @type {Frame} */
    this.root = { name: "all", total: 0, parent: null, children: new Map() };
    /** The value of the stacks that end in each function. @type {Map<string, number>} */
    this.self = new Map();
    for (const line of folded.split("\n")) {
      const space = line.lastIndexOf(" ");
      const value = Number(line.slice(space + 1));
      const stack = line.slice(0, space).split(";");
      const kept = stack.filter(
        (name, index) => showsRuntime || index === 0 || index === stack.length - 1 || origin(name) !== "runtime",
      );
      if (space > 0 && value > 0) this.add(kept, value);
    }
    this.zoomed = this.root;
    this.selected = this.root;
  }

  /** @param {string[]} stack @param {number} value */
  add(stack, value) {
    let frame = this.root;
    frame.total += value;
    for (const name of stack) {
      const child = frame.children.get(name) ?? { name, total: 0, parent: frame, children: new Map() };
      frame.children.set(name, child);
      child.total += value;
      frame = child;
    }
    this.self.set(frame.name, (this.self.get(frame.name) ?? 0) + value);
  }

  /** The children that are wide enough to draw, widest first. @param {Frame} frame */
  drawn(frame) {
    const wide = [...frame.children.values()].filter((child) => child.total >= this.zoomed.total * WIDTH_MIN);
    return wide.sort((one, other) => other.total - one.total);
  }

  /** @param {KeyboardEvent} event */
  onKey(event) {
    const { selected } = this;
    const siblings = selected.parent && selected !== this.zoomed ? this.drawn(selected.parent) : [];
    const index = siblings.indexOf(selected);
    /** @type {Record<string, Frame | null | undefined>} */
    const targets = {
      ArrowUp: selected.parent,
      ArrowDown: this.drawn(selected)[0],
      ArrowLeft: siblings[index - 1],
      ArrowRight: siblings[index + 1],
      Enter: selected,
      Escape: this.root,
    };
    if (!(event.key in targets)) return;
    event.preventDefault();
    this.selected = targets[event.key] ?? selected;
    const leavesZoom = event.key === "ArrowUp" && selected === this.zoomed;
    if (leavesZoom || event.key === "Enter" || event.key === "Escape") this.zoomed = this.selected;
  }

  /** @param {string} search frames that contain it stand out @param {import("../lib/dom.js").Child} controls */
  view(search, controls) {
    /** @type {import("../lib/dom.js").VNode[]} */
    const boxes = [];
    let rows = 0;
    /** @param {Frame} frame @param {number} row @param {number} left @param {number} width */
    const draw = (frame, row, left, width) => {
      rows = Math.max(rows, row + 1);
      const isDimmed = search && !frame.name.toLowerCase().includes(search.toLowerCase());
      const props = {
        class: [origin(frame.name), isDimmed && "dimmed", frame === this.selected && "selected"]
          .filter(Boolean)
          .join(" "),
        style: { top: `${row * ROW_PX}px`, left: `${left * 100}%`, width: `${width * 100}%` },
        onpointerenter: () => Object.assign(this, { selected: frame }),
        onclick: () => Object.assign(this, { selected: frame, zoomed: frame }),
      };
      boxes.push(h("div.frame", props, width > 0.02 && frame.name));
    };
    /** @param {Frame} frame @param {number} row @param {number} left */
    const descend = (frame, row, left) => {
      draw(frame, row, left, frame.total / this.zoomed.total);
      let next = left;
      for (const child of this.drawn(frame)) {
        descend(child, row + 1, next);
        next += child.total / this.zoomed.total;
      }
    };
    const ancestors = [];
    for (let frame = this.zoomed.parent; frame; frame = frame.parent) ancestors.unshift(frame);
    for (const [row, frame] of ancestors.entries()) draw(frame, row, 0, 1);
    descend(this.zoomed, ancestors.length, 0);
    const { name, total } = this.selected;
    const props = {
      tabindex: 0,
      role: "application",
      "aria-label": "Flame graph. The arrow keys select a frame, Enter zooms in, and Escape zooms out.",
      style: { height: `${rows * ROW_PX}px` },
      onkeydown: (/** @type {KeyboardEvent} */ event) => this.onKey(event),
    };
    const value = h("strong", `${this.format(total)} · ${percent(total, this.root.total)}`);
    return h(
      "div",
      h("div.flame-bar", h("p.selection", { "aria-live": "polite" }, value, h("span.mono", name)), controls),
      h("div.flame", props, boxes),
    );
  }
}

/** Whose code a frame is, for its colour. @param {string} name */
function origin(name) {
  if (/^<*roo/.test(name)) return "own";
  return /^<*(std|core|alloc|tokio|futures\w*)::/.test(name) || !name.includes("::") ? "runtime" : "library";
}
