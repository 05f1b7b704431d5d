// Moving through a waterfall: its toolbar, its keys, and the scroll position across updates.

import { h, redraw } from "./dom.js";
import { button, checkbox } from "./parts.js";

/// Fewer rows than these need no buttons to jump.
const rowsOnScreen = 12;

const all = (selector) => [...document.querySelectorAll(selector)];
const ownRows = () => all(".history > .waterfall > .timeline > .row");

export function toolbar(view) {
  const { filter, history } = view;
  return h("div.toolbar", null,
    h("h2", null, "History"),
    h("input", { type: "search", value: filter.text, placeholder: "Filter by name or error", "aria-label": "Filter by name or error",
      oninput: ({ target }) => view.setFilter({ text: target.value }) }),
    checkbox("Errors only", filter.problems, (problems) => view.setFilter({ problems })),
    checkbox("Internal records", filter.internal, (internal) => view.setFilter({ internal })),
    h("div.buttons", null,
      !history.run.finishedAt && checkbox("Follow", view.follows, (follows) => follow(view, follows)),
      view.rows.length > rowsOnScreen && ["start", "end"].map((end) => button(`Jump to ${end}`, () => jump(view, end)))));
}

function follow(view, follows) {
  [view.follows, view.scrolledTo] = [follows, scrollY];
  redraw();
}

function jump(view, end) {
  view.moveTo(0);
  view.target = end;
  if (end === "end") follow(view, true);
}

/// The handlers of the element around the waterfall.
export const handlers = (view) => ({
  // A row that is being read must not move away.
  onclick: ({ target }) => void (target.closest(".row") && follow(view, false)),
  onkeydown(event) {
    const { target, key } = event;
    if (!target.matches(".row > details > summary") || event.altKey || event.ctrlKey || event.metaKey) return;
    const [heads, row] = [all(".row > details > summary"), target.parentNode];
    const move = {
      ArrowDown: () => heads[heads.indexOf(target) + 1]?.focus(),
      ArrowUp: () => heads[heads.indexOf(target) - 1]?.focus(),
      ArrowRight: () => (row.open = true),
      ArrowLeft: () => (row.open ? (row.open = false) : row.parentNode.closest("details")?.firstChild.focus()),
      Home: () => jump(view, "start"),
      End: () => jump(view, "end"),
    }[key];
    if (!move) return;
    event.preventDefault();
    if (view.follows) follow(view, false);
    move();
  },
});

/// Updates the page. What the viewer reads stays in place, unless they follow the run or have asked to jump.
export function keepPlace(view, update) {
  if (view.follows && !view.target && scrollY < view.scrolledTo - 4) view.follows = false;
  const top = (element) => element.getBoundingClientRect().top;
  const inSight = scrollY > 0 ? all(".row").map((row) => [row, top(row)]).filter(([row, y]) => y + row.offsetHeight > 0 && y < innerHeight) : [];
  const tails = all("pre.emitted").filter((pre) => pre.scrollTop + pre.clientHeight >= pre.scrollHeight - 2);
  const gap = document.activeElement?.closest(".gap");
  const besideGap = gap?.previousSibling ?? gap?.nextSibling;
  update();
  for (const pre of tails) pre.scrollTop = pre.scrollHeight;

  const [{ target, history }, rows] = [view, ownRows()];
  const sought = target === "start" ? rows[0] : target === "end" ? rows.at(-1) : rows.find((row) => row.dataset.key === target);
  // A pressed button of a gap has moved far away, so the keyboard continues where the button was.
  const hasMoved = gap && besideGap !== (gap.previousSibling ?? gap.nextSibling);
  (sought ?? (hasMoved ? besideGap : null))?.querySelector("summary")?.focus({ preventScroll: true });
  if (view.follows) {
    rows.at(-1)?.scrollIntoView({ block: "end" });
  } else if (sought) {
    sought.firstChild.open = view.opened.has(sought.dataset.key);
    sought.scrollIntoView({ block: "center" });
  } else {
    const [row, y] = inSight.find(([row]) => row.isConnected) ?? [];
    if (row && Math.abs(top(row) - y) >= 1) scrollBy(0, top(row) - y);
  }
  view.scrolledTo = scrollY;
  if (!(view.follows && history.isLoading)) view.target = null;
  if (history.run.finishedAt && !history.isLoading) view.follows = false;
}
