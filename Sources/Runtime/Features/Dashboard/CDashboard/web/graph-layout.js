// Arranges a graph's tasks in columns, each to the right of its dependencies. Lengths are in em.

export const box = { width: 12, height: 3.4 };
const [columnGap, rowGap, laneHeight] = [4, 0.7, 0.4];
/// With more lanes than this, long edges run straight and pass behind the boxes.
const lanesMax = 20_000;

/// - tasks: [{name, after}]. Unknown dependencies are ignored.
/// Returns the top left corner of each task, an SVG path for each task's outgoing edges, and the total size.
export function layout(tasks) {
  const nodes = tasks.map((_, index) => ({ index, column: 0, next: [], inputs: [], height: box.height + rowGap }));
  const byName = new Map(tasks.map((task, index) => [task.name, nodes[index]]));
  tasks.forEach((task, index) => {
    for (const name of new Set(task.after)) byName.get(name)?.next.push(nodes[index]);
  });
  assignColumns(nodes);
  const columns = [];
  for (const node of nodes) (columns[node.column] ??= []).push(node);
  connect(nodes, columns);

  const paths = nodes.map(() => "");
  let height = 0;
  for (const column of columns) {
    for (const item of column) {
      const rows = item.inputs.map((input) => input.y);
      item.rank = rows.reduce((sum, y) => sum + y, 0) / (rows.length || 1);
      item.y = rows.reduce((least, y) => Math.min(least, y), rows[0] ?? 0);
    }
    // The mean of the inputs avoids crossings. The topmost input keeps chains straight, and a join near its first branch.
    column.sort((a, b) => a.rank - b.rank);
    let bottom = 0;
    for (const item of column) {
      item.y = Math.max(item.next ? item.y : Math.min(item.y, bottom + box.height), bottom + item.height / 2);
      bottom = item.y + item.height / 2;
      for (const input of item.inputs) paths[input.index] += edge(input, item);
    }
    height = Math.max(height, bottom);
  }
  const corners = nodes.map((node) => ({ x: left(node), y: node.y - box.height / 2 }));
  return { corners, paths, width: left({ column: columns.length }) - columnGap, height };
}

const left = (item) => item.column * (box.width + columnGap);

/// By the longest path from a root. Without recursion, because a chain can be as long as the graph.
function assignColumns(nodes) {
  const waits = nodes.map(() => 0);
  for (const node of nodes) for (const next of node.next) waits[next.index]++;
  const free = nodes.filter((node) => !waits[node.index]);
  for (const node of free) {
    for (const next of node.next) {
      next.column = Math.max(next.column, node.column + 1);
      if (!--waits[next.index]) free.push(next);
    }
  }
}

/// Sets the inputs of all nodes. A task's edges that skip a column share a lane between that column's boxes.
function connect(nodes, columns) {
  const span = (node) => node.next.reduce((most, next) => Math.max(most, next.column - node.column - 1), 0);
  const hasLanes = nodes.reduce((sum, node) => sum + span(node), 0) <= lanesMax;
  for (const node of nodes) {
    const stops = [node];
    for (let count = hasLanes ? span(node) : 0; count > 0; count--) {
      const lane = { index: node.index, column: node.column + stops.length, inputs: [stops.at(-1)], height: laneHeight };
      columns[lane.column].push(lane);
      stops.push(lane);
    }
    for (const next of node.next) {
      if (next.column > node.column) next.inputs.push(stops[next.column - node.column - 1] ?? node);
    }
  }
}

/// A curve that ends in an arrowhead at a task, and continues through a lane.
function edge(from, to) {
  const [x0, y0, x1, y1] = [left(from) + box.width, from.y.toFixed(2), left(to), to.y.toFixed(2)];
  const middle = (x0 + x1) / 2;
  return `M${x0} ${y0}C${middle} ${y0} ${middle} ${y1} ${x1 - 0.6} ${y1}H${x1}` + (to.next ? "m-.4-.25l.4 .25-.4 .25" : `h${box.width}`);
}
