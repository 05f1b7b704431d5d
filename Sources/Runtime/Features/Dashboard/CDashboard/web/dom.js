// Elements from values. What comes from outside is text, and never read as markup.

const drawn = new Set(["svg", "path", "rect", "circle", "line", "polyline", "title"]);

/// An element such as h("a.small", { href: "#/" }, "text", other). Strings become text; null and false are left out;
/// properties that begin with "on" are handlers, `style` holds single declarations.
export function h(name, properties, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = drawn.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  if (classes.length) element.setAttribute("class", classes.join(" "));
  for (const [key, value] of Object.entries(properties ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (key.startsWith("on")) {
      element[key] = value;
      (element.handlers ??= []).push(key);
    } else if (key === "style") {
      for (const [name, text] of Object.entries(value)) element.style.setProperty(name, text);
    } else {
      element.setAttribute(key, value === true ? "" : value);
    }
  }
  element.append(...flat(children));
  if (tag === "select" && properties?.value !== undefined) element.value = properties.value;
  return element;
}

function flat(children) {
  return children.flat(9).filter((child) => child !== null && child !== undefined && child !== false && child !== "");
}

/// Makes the children of `parent` like `next`, and keeps the elements that are there: with their focus, what is selected
/// and typed, and what is open.
export function show(parent, ...next) {
  const wanted = flat(next).map((child) => (child instanceof Node ? child : document.createTextNode(child)));
  const keyed = new Map();
  const keys = new Set(wanted.map(keyOf));
  // Unwanted elements go first. Moving the others past them would reset their focus and scroll positions.
  for (const child of [...parent.childNodes].filter(keyOf)) {
    if (keys.has(keyOf(child))) keyed.set(keyOf(child), child);
    else child.remove();
  }
  let place = parent.firstChild;
  for (const child of wanted) {
    const key = keyOf(child);
    const known = key ? keyed.get(key) : place && !keyOf(place) ? place : null;
    if (known && known.nodeName === child.nodeName) {
      if (known === place) place = place.nextSibling;
      else parent[parent.moveBefore ? "moveBefore" : "insertBefore"](known, place);
      update(known, child);
    } else {
      parent.insertBefore(child, place);
    }
  }
  while (place) {
    const rest = place.nextSibling;
    place.remove();
    place = rest;
  }
}

let redrawing = null;

/// Has the page drawn again soon, from the data that it has.
export function redraw() {
  redrawing ??= setTimeout(() => {
    redrawing = null;
    document.dispatchEvent(new Event("flotilla-redraw"));
  });
}

function keyOf(node) {
  return node.nodeType === 1 ? node.getAttribute("data-key") : null;
}

function update(known, next) {
  if (known.nodeType !== 1) {
    if (known.data !== next.data) known.data = next.data;
    return;
  }
  const [value, wanted] = [known.getAttribute("value"), next.value];
  for (const { name } of [...known.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") known.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (known.getAttribute(name) === value || name === "open") continue;
    // The page's policy has no styles as texts.
    if (name === "style") known.style.cssText = value;
    else known.setAttribute(name, value);
  }
  for (const handler of known.handlers ?? []) known[handler] = null;
  for (const handler of next.handlers ?? []) known[handler] = next[handler];
  known.handlers = next.handlers;
  show(known, ...next.childNodes);
  if (known.type === "checkbox") known.checked = next.checked;
  // What somebody types stays until the page means something else.
  if ("value" in known && value !== known.getAttribute("value")) known.value = wanted;
}
