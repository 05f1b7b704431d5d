"""The worker against stand-ins for nodes that accept requests and do not answer."""

from __future__ import annotations

import contextlib
import threading
import unittest
from typing import Any
from unittest import mock

from fleet import until
from flotilla import Worker
from test_worker import Node, task

# Less than the timeout of a poll or a result.
SOON = 20


class HangingNode(Node):
    """Hangs once its tasks are given out, until `done` is set."""

    def answer(self, path: str, body: Any) -> tuple[int, Any]:
        if path == "/v1/workers":
            return 200, {"pollSeconds": 60, "heartbeatSeconds": 0.05}
        if not self.tasks:
            self.done.wait()
        return super().answer(path, body)

    def count(self, part: str) -> int:
        return sum(part in path for path, _, _ in self.requests)


class HungNodeTests(unittest.TestCase):
    def start(self, *nodes: Node, watch: bool = False) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        worker = Worker([stack.enter_context(node).address for node in nodes], watch=watch)
        worker.task("one")(lambda: 1)
        thread = threading.Thread(target=worker.run, args=(2,))
        thread.start()
        stack.callback(thread.join)
        for node in nodes:
            stack.callback(node.done.set)
        stack.callback(worker.stop)

    def test_the_result_and_the_poll_leave_a_node_where_a_heartbeat_times_out(self) -> None:
        healthy = Node([task("b", "one")])
        self.start(HangingNode([task("a", "one")]), healthy)
        until(lambda: healthy.told == {"a": {"output": 1}, "b": {"output": 1}}, SOON)

    @mock.patch("flotilla._watch._TIMEOUT", 3)
    def test_an_idle_worker_leaves_a_node_where_its_watch_times_out(self) -> None:
        healthy = Node([task("a", "one")])
        self.start(HangingNode(), healthy, watch=True)
        until(lambda: healthy.told == {"a": {"output": 1}}, SOON)

    def test_requests_to_the_only_address_keep_waiting(self) -> None:
        node = HangingNode([task("a", "one")])
        self.start(node)
        until(lambda: node.count("/heartbeat") >= 3)
        self.assertEqual((node.count("/tasks/a"), node.count("/poll")), (1, 2))

    @mock.patch.object(Worker, "_IMPATIENCE", 0)
    def test_a_result_that_has_been_tried_for_long_keeps_waiting(self) -> None:
        first, second = HangingNode([task("a", "one")]), HangingNode()
        self.start(first, second)
        until(lambda: first.count("/heartbeat") >= 2)
        self.assertEqual((first.count("/tasks/a"), second.count("/tasks/a")), (1, 0))
