// The pages, in the order of their links. Each is a module whose default export is
//   load(params, signal)  asks the node for what it shows, and returns it
//   draw(data, params)    makes elements of that
//   every(data)           milliseconds until it is asked for again
//   around(data, update)  optional: calls `update`, which changes the document
//   showsProblems         true if it explains an outage itself
// A page appears for those who may send the request that it `needs`.

export const pages = [
  { path: "", title: "Overview", needs: "GET /v1/status", module: () => import("./overview.js") },
  { path: "runs", title: "Runs", needs: "GET /v1/workflows", module: () => import("./runs.js") },
  { path: "run", needs: "GET /v1/workflows/{id}", module: () => import("./run.js") },
  { path: "bulk", title: "Bulk", needs: "GET /v1/bulk-operations", module: () => import("./bulk.js") },
  { path: "services", title: "Services", needs: "GET /v1/services", module: () => import("./services.js") },
  { path: "workers", title: "Workers", needs: "GET /v1/workers", module: () => import("./workers.js") },
  { path: "jobs", title: "Jobs", needs: "GET /v1/jobs", module: () => import("./jobs.js") },
  { path: "schedules", title: "Schedules", needs: "GET /v1/schedules", module: () => import("./schedules.js") },
  { path: "objects", title: "Objects", needs: "GET /v1/objects/{object}/{key}", module: () => import("./objects.js") },
  { path: "versions", title: "Versions", needs: "GET /v1/workflow-versions", module: () => import("./versions.js") },
];
