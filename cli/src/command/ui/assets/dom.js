// @ts-check
// Describes elements, and updates the document to match. Elements that stay are never replaced, so
// a refresh keeps focus, selection and scroll positions. Strings only ever become text nodes.

/**
 * Attributes. `key` identifies an element among its siblings, `on…` sets an event handler, and
 * `--…` sets a CSS variable. An attribute whose value is false or null is omitted.
 * @typedef {Record<string, string | number | boolean | null | ((event: any) => unknown)>} Props
 * @typedef {{tag: string, props: Props, children: (Spec | string)[]}} Spec
 * @typedef {Spec | string | number | false | null | undefined} Leaf
 * @typedef {Leaf | Leaf[]} Child
 */

const SVG_TAGS = new Set(['svg', 'g', 'path', 'circle', 'line', 'text']);
/** @type {WeakMap<Node, Props>} */
const applied = new WeakMap();

/**
 * Describes an element. The selector is a tag and its classes, such as `td.number`.
 * @param {string} selector @param {Props} props @param {Child[]} content @returns {Spec}
 */
export function h(selector, props = {}, ...content) {
  const [tag, ...classes] = selector.split('.');
  if (props.class) classes.push(String(props.class));
  /** @type {(Spec | string)[]} */
  const children = [];
  // An absent child leaves an empty text, so that its siblings keep their positions.
  for (const child of content.flat()) {
    if (child === false || child == null) children.push('');
    else children.push(typeof child === 'object' ? child : String(child));
  }
  return { tag, props: { ...props, class: classes.join(' ') || null }, children };
}

/**
 * Updates the children of `parent`.
 * @param {Element} parent @param {(Spec | string)[]} specs
 */
export function patch(parent, specs) {
  /** @type {Map<string, ChildNode>} */
  const old = new Map();
  parent.childNodes.forEach((node, at) => {
    old.set(identity(node.nodeName, applied.get(node)?.key, at), node);
  });
  const nodes = specs.map((spec, at) => {
    const isText = typeof spec === 'string';
    const id = isText ? identity('#text', null, at) : identity(spec.tag, spec.props.key, at);
    const node = old.get(id) ?? create(spec);
    old.delete(id);
    if (!isText) update(/** @type {HTMLElement} */ (node), spec);
    else if (node.nodeValue !== visible(spec)) node.nodeValue = visible(spec);
    return node;
  });
  for (const node of old.values()) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {string} tag @param {unknown} key @param {number} at */
function identity(tag, key, at) {
  return `${tag.toLowerCase()} ${key == null ? at : `=${key}`}`;
}

/** @param {Spec | string} spec @returns {ChildNode} */
function create(spec) {
  if (typeof spec === 'string') return document.createTextNode('');
  if (!SVG_TAGS.has(spec.tag)) return document.createElement(spec.tag);
  return document.createElementNS('http://www.w3.org/2000/svg', spec.tag);
}

/** @param {HTMLElement} element @param {Spec} spec */
function update(element, { props, children }) {
  const before = applied.get(element) ?? {};
  applied.set(element, props);
  for (const name of Object.keys({ ...before, ...props })) {
    const value = props[name] ?? false;
    if (name === 'key' || value === (before[name] ?? false)) continue;
    if (name.startsWith('on')) Reflect.set(element, name, value || null);
    else if (name.startsWith('--')) element.style.setProperty(name, `${props[name] ?? ''}`);
    else if (name === 'value') {
      // Assigning an equal value would still reset the field's undo history.
      if (Reflect.get(element, name) !== value) Reflect.set(element, name, value);
    } else if (value === false) element.removeAttribute(name);
    else element.setAttribute(name, `${value}`);
  }
  patch(element, children);
}

/**
 * Escapes control characters and those that change the direction of text, as the command line does.
 * @param {string} text
 */
function visible(text) {
  const hidden = /[\0-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;
  return text.replace(hidden, (char) => `\\u{${char.charCodeAt(0).toString(16)}}`);
}
