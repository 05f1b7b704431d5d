"""An MCP server on standard input, with a tool, a prompt and a resource. It imports no library, to start quickly."""

import json
import os
import sys

RESULTS = {
    "initialize": {
        "protocolVersion": "2025-06-18",
        "capabilities": {"tools": {}},
        "serverInfo": {"name": "shop", "version": "1"},
    },
    "tools/list": {"tools": [{"name": "stock", "inputSchema": {"type": "object", "properties": {}}}]},
    "tools/call": {"content": [{"type": "text", "text": "plenty"}]},
    "prompts/get": {"messages": [{"role": "user", "content": {"type": "text", "text": "Be kind."}}]},
    "resources/read": {"contents": [{"uri": "shop://terms", "text": "No refunds."}]},
}

if __name__ == "__main__":
    calls = 0
    for request in map(json.loads, sys.stdin):
        if request["method"] == "tools/call" and "exit" in sys.argv:
            break
        if "id" in request and not (request["method"] == "tools/call" and "silent" in sys.argv):
            if request["method"] == "ping" and "forgetful" in sys.argv and calls:
                break
            if request["method"] == "tools/call" and "counting" in sys.argv:
                calls += 1
                RESULTS["tools/call"]["content"][0]["text"] = f"{calls}@{os.getpid()}"
            if request["method"] == "tools/call" and "growing" in sys.argv:
                RESULTS["tools/list"]["tools"].append(RESULTS["tools/list"]["tools"][0] | {"name": "order"})
                print(json.dumps({"jsonrpc": "2.0", "method": "notifications/tools/list_changed"}), flush=True)
            result = RESULTS.get(request["method"])
            reply = {"result": result} if result else {"error": {"code": -32601, "message": "Method not found"}}
            if request["method"] == "tools/call" and "gateway" in sys.argv and (calls := calls + 1) < 3:
                reply = {"error": {"code": -32603, "message": "Server returned an error response"}}
            if request["method"] == "tools/call" and "empty" in sys.argv:
                reply = {"error": {"code": 404, "message": "Sold out"}}
            print(json.dumps({"jsonrpc": "2.0", "id": request["id"]} | reply), flush=True)
