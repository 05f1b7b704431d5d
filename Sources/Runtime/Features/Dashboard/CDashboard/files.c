// The files of the folder `web`, which must be texts. They are embedded so because the compiler takes a few milliseconds
// for that, and 14 seconds for a Swift array of as many bytes.
#pragma clang diagnostic ignored "-Wc23-extensions"

#include "CDashboard.h"

static const struct cdashboard_file files[] = {
    {"index.html", (const char[]){
#embed "web/index.html" suffix(, 0)
    }},
    {"style.css", (const char[]){
#embed "web/style.css" suffix(, 0)
    }},
    {"run.css", (const char[]){
#embed "web/run.css" suffix(, 0)
    }},
    {"icon.svg", (const char[]){
#embed "web/icon.svg" suffix(, 0)
    }},
    {"actions.js", (const char[]){
#embed "web/actions.js" suffix(, 0)
    }},
    {"api.js", (const char[]){
#embed "web/api.js" suffix(, 0)
    }},
    {"approvals.js", (const char[]){
#embed "web/approvals.js" suffix(, 0)
    }},
    {"bulk.js", (const char[]){
#embed "web/bulk.js" suffix(, 0)
    }},
    {"children.js", (const char[]){
#embed "web/children.js" suffix(, 0)
    }},
    {"dialogs.js", (const char[]){
#embed "web/dialogs.js" suffix(, 0)
    }},
    {"dom.js", (const char[]){
#embed "web/dom.js" suffix(, 0)
    }},
    {"emits.js", (const char[]){
#embed "web/emits.js" suffix(, 0)
    }},
    {"graph.js", (const char[]){
#embed "web/graph.js" suffix(, 0)
    }},
    {"graph-layout.js", (const char[]){
#embed "web/graph-layout.js" suffix(, 0)
    }},
    {"history.js", (const char[]){
#embed "web/history.js" suffix(, 0)
    }},
    {"jobs.js", (const char[]){
#embed "web/jobs.js" suffix(, 0)
    }},
    {"main.js", (const char[]){
#embed "web/main.js" suffix(, 0)
    }},
    {"navigation.js", (const char[]){
#embed "web/navigation.js" suffix(, 0)
    }},
    {"objects.js", (const char[]){
#embed "web/objects.js" suffix(, 0)
    }},
    {"overview.js", (const char[]){
#embed "web/overview.js" suffix(, 0)
    }},
    {"pages.js", (const char[]){
#embed "web/pages.js" suffix(, 0)
    }},
    {"parts.js", (const char[]){
#embed "web/parts.js" suffix(, 0)
    }},
    {"problems.js", (const char[]){
#embed "web/problems.js" suffix(, 0)
    }},
    {"rates.js", (const char[]){
#embed "web/rates.js" suffix(, 0)
    }},
    {"row-details.js", (const char[]){
#embed "web/row-details.js" suffix(, 0)
    }},
    {"rows.js", (const char[]){
#embed "web/rows.js" suffix(, 0)
    }},
    {"run.js", (const char[]){
#embed "web/run.js" suffix(, 0)
    }},
    {"run-status.js", (const char[]){
#embed "web/run-status.js" suffix(, 0)
    }},
    {"run-view.js", (const char[]){
#embed "web/run-view.js" suffix(, 0)
    }},
    {"runs.js", (const char[]){
#embed "web/runs.js" suffix(, 0)
    }},
    {"schedules.js", (const char[]){
#embed "web/schedules.js" suffix(, 0)
    }},
    {"services.js", (const char[]){
#embed "web/services.js" suffix(, 0)
    }},
    {"timeline.js", (const char[]){
#embed "web/timeline.js" suffix(, 0)
    }},
    {"values.js", (const char[]){
#embed "web/values.js" suffix(, 0)
    }},
    {"versions.js", (const char[]){
#embed "web/versions.js" suffix(, 0)
    }},
    {"workers.js", (const char[]){
#embed "web/workers.js" suffix(, 0)
    }},
    {0},
};

const struct cdashboard_file *cdashboard_files(void) { return files; }
