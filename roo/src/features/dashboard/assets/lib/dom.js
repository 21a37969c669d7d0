// A small virtual DOM. Views describe the whole page, and `patch` changes only what differs, so that live updates keep
// focus, selection and scroll position. Strings always become text nodes: nothing here parses HTML.

/** @typedef {VNode | string | number | boolean | null | undefined} Leaf */
/** @typedef {Leaf | Leaf[] | (Leaf | Leaf[])[]} Child */
/** Attributes, `on…` handlers, `key`, `style` as an object, and `oncreate`. @typedef {Record<string, any>} Props */

const TEXT = "#text";
const SVG_TAGS = new Set(["svg", "path"]);

export class VNode {
  /** @param {string} selector @param {Props} props @param {VNode[]} children */
  constructor(selector, props, children) {
    this.selector = selector;
    this.props = props;
    this.children = children;
    /** @type {any} */
    this.node = null;
  }
}

/**
 * Describes an element. A child that is absent keeps its position, so its siblings keep their elements.
 * @param {string} selector a tag with optional classes, such as `p.muted`
 * @param {Props | Child} [first] its props, or its first child
 * @param {Child[]} rest
 */
export function h(selector, first = {}, ...rest) {
  const isProps = first !== null && Object.getPrototypeOf(first) === Object.prototype;
  const children = /** @type {Child[]} */ (isProps ? rest : [first, ...rest]);
  return new VNode(selector, isProps ? /** @type {Props} */ (first) : {}, normalize(children));
}

/** @param {Child[]} children */
function normalize(children) {
  return children.flat(2).map((child) => {
    if (child instanceof VNode) return child;
    return new VNode(TEXT, { text: typeof child === "boolean" ? "" : String(child ?? "") }, []);
  });
}

/** @type {() => void} */
let draw = () => {};
let isScheduled = false;

/** Shows `view` in `root`, now and after every `render()`. @param {Element} root @param {() => Child} view */
export function mount(root, view) {
  /** @type {VNode[]} */
  let shown = [];
  root.replaceChildren();
  draw = () => {
    const next = normalize([view()]);
    /** @type {VNode[]} */
    const created = [];
    patch(root, shown, next, created);
    shown = next;
    for (const vnode of created) vnode.props.oncreate(vnode.node);
  };
  draw();
}

/** Schedules an update of the page. Event handlers need not call it. */
export function render() {
  if (isScheduled) return;
  isScheduled = true;
  queueMicrotask(() => {
    isScheduled = false;
    draw();
  });
}

/** @param {Element} parent @param {VNode[]} before @param {VNode[]} after @param {VNode[]} created */
function patch(parent, before, after, created) {
  const candidates = new Map(before.map((vnode, index) => [vnode.props.key ?? index, vnode]));
  const unused = new Set(before);
  const matches = after.map((vnode, index) => {
    const old = candidates.get(vnode.props.key ?? index);
    return old?.selector === vnode.selector && unused.delete(old) ? old : undefined;
  });
  for (const old of unused) old.node.remove();
  let position = parent.firstChild;
  after.forEach((vnode, index) => {
    update(vnode, matches[index], created);
    if (vnode.node === position) position = vnode.node.nextSibling;
    else parent.insertBefore(vnode.node, position);
  });
}

/** @param {VNode} vnode @param {VNode | undefined} old @param {VNode[]} created */
function update(vnode, old, created) {
  if (vnode.selector === TEXT) {
    vnode.node = old?.node ?? document.createTextNode("");
    if (vnode.props.text !== old?.props.text) vnode.node.data = vnode.props.text;
    return;
  }
  const [tag, ...classes] = vnode.selector.split(".");
  vnode.node = old?.node ?? create(tag);
  vnode.props = { ...vnode.props, class: [...classes, vnode.props.class].filter(Boolean).join(" ") || null };
  patch(vnode.node, old?.children ?? [], vnode.children, created);
  for (const name of Object.keys({ ...old?.props, ...vnode.props })) {
    setProp(vnode.node, name, vnode.props[name], old?.props[name]);
  }
  if (!old && vnode.props.oncreate) created.push(vnode);
}

/** @param {string} tag */
function create(tag) {
  return SVG_TAGS.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
}

/** @param {any} element @param {string} name @param {any} value @param {any} old */
function setProp(element, name, value, old) {
  if ((name === "value" && element.localName !== "option") || name === "checked") {
    if (element[name] !== value) element[name] = value;
  } else if (value === old || name === "key" || name === "oncreate") {
    // Unchanged, or not for the element.
  } else if (name.startsWith("on")) {
    element[name] = value ? withRender(value) : null;
  } else if (name === "style") {
    // The CSP forbids the attribute, but not the CSSOM.
    for (const property of Object.keys({ ...old, ...value }))
      element.style.setProperty(property, value?.[property] ?? "");
  } else if (value === false || value === null || value === undefined) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? "" : value);
  }
}

/** @param {(event: Event) => unknown} handler */
function withRender(handler) {
  return (/** @type {Event} */ event) => {
    const result = handler(event);
    render();
    if (result instanceof Promise) result.finally(render);
  };
}

/** An `input` handler that passes on the field's value. @param {(value: string) => void} handler */
export function withValue(handler) {
  return (/** @type {{target: HTMLInputElement}} */ event) => handler(event.target.value);
}

/** A `submit` handler that keeps the browser from navigating. @param {() => unknown} handler */
export function onSubmit(handler) {
  return (/** @type {Event} */ event) => {
    event.preventDefault();
    return handler();
  };
}
