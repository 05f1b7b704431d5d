"""An MCP server on standard input, with one tool. It imports no library, so it starts quickly."""

import json
import sys

RESULTS = {
    "initialize": {
        "protocolVersion": "2025-06-18",
        "capabilities": {"tools": {}},
        "serverInfo": {"name": "shop", "version": "1"},
    },
    "tools/list": {"tools": [{"name": "stock", "inputSchema": {"type": "object", "properties": {}}}]},
    "tools/call": {"content": [{"type": "text", "text": "plenty"}]},
}

if __name__ == "__main__":
    for request in map(json.loads, sys.stdin):
        if request["method"] == "tools/call" and "exit" in sys.argv:
            break
        if "id" in request:
            result = RESULTS.get(request["method"])
            reply = {"result": result} if result else {"error": {"code": -32601, "message": "Method not found"}}
            print(json.dumps({"jsonrpc": "2.0", "id": request["id"]} | reply), flush=True)
