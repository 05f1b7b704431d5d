"""The worker against a small stand-in for a node."""

import http.server
import json
import logging
import sys
import threading
import unittest

from flotilla import Task, TaskCancelled, TaskError, Worker, WorkerError

logging.disable()


class Node:
    """Gives its tasks out once, and keeps what it is told."""

    def __init__(self, tasks=(), refusal=None, is_chunked=False):
        self.tasks, self.refusal = list(tasks), refusal
        self.told, self.requests = {}, []
        self.cancelled = []
        self.done = threading.Event()
        self.beaten = threading.Event()
        node = self
        self.polls = []

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                node.requests.append((self.path, body, self.headers.get("Authorization")))
                if numbers := self.headers["Flotilla-Poll"]:
                    node.polls.append(tuple(map(int, numbers.split())))
                status, answer = node.answer(self.path, body)
                content = json.dumps(answer).encode()
                self.send_response(status)
                if is_chunked:
                    self.send_header("Transfer-Encoding", "chunked")
                    content = b"%x\r\n%s\r\n0\r\n\r\n" % (len(content), content)
                else:
                    self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        # Workers that end close their connections.
        self.server.handle_error = lambda *_: None
        self.address = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, path, body):
        if self.refusal:
            return self.refusal
        if path == "/v1/workers":
            return 200, {"id": body["id"], "pollSeconds": 1, "heartbeatSeconds": 0.05}
        if "/poll" in path:
            count = body["slots"]
            given, self.tasks = self.tasks[:count], self.tasks[count:]
            if not given:
                self.done.wait(0.05)
            return 200, {"tasks": given}
        if path.endswith("/watch"):
            return 404, {}
        if path.endswith("/heartbeat"):
            self.beaten.set()
            return 200, {"cancel": self.cancelled}
        self.told[path.rsplit("/", 1)[1]] = body
        return 200, {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()


def task(token, name, value=None, **more):
    return {"token": token, "task": name, "input": value, "attempt": 1, "idempotencyKey": f"k/{token}", **more}


class WorkerTests(unittest.TestCase):
    def run_until(self, worker, condition, **options):
        thread = threading.Thread(target=worker.run, kwargs=options)
        thread.start()
        for _ in range(1000):
            if condition():
                break
            threading.Event().wait(0.01)
        worker.stop()
        thread.join(10)
        self.assertFalse(thread.is_alive())
        self.assertTrue(condition())

    def test_large_answers_are_read_with_a_length_and_in_chunks(self):
        for is_chunked in False, True:
            with Node([task("a", "size", "x" * 100_000)], is_chunked=is_chunked) as node:
                worker = Worker(node.address)
                worker.task("size")(lambda text: len(text))
                self.run_until(worker, lambda: node.told == {"a": {"output": 100_000}})

    def test_a_poll_reports_the_polls_that_got_no_answer(self):
        with Node([]) as node:
            answer = node.answer
            node.answer = lambda path, body: (503, {}) if len(node.polls) in (2, 3) else answer(path, body)
            worker = Worker(node.address)
            worker.task("size")(lambda text: len(text))
            self.run_until(worker, lambda: len(node.polls) >= 5)
        start = node.polls[0][1]
        numbers = [(sent - start, answered - start) for sent, answered in node.polls[:5]]
        self.assertEqual(numbers, [(1, 0), (2, 1), (3, 1), (4, 1), (5, 4)])

    def test_polls_are_short_after_a_timeout_at_the_only_address(self):
        with Node([]) as node:
            answer, registration = node.answer, {"pollSeconds": 20, "heartbeatSeconds": 3}
            node.answer = lambda path, body: (200, registration) if path == "/v1/workers" else answer(path, body)
            worker = Worker(node.address)
            worker.task("size")(lambda text: len(text))
            worker._leave(node.address)
            self.run_until(worker, lambda: node.polls)
        self.assertEqual({path.partition("?")[2] for path, *_ in node.requests if "/poll?" in path}, {"wait=1s"})

    def test_results_and_failures_are_told(self):
        tasks = [
            task("a", "double", 21),
            task("b", "double", None),
            task("c", "refuse", 1),
            task("d", "odd"),
            task("e", "later", 3),
        ]
        with Node(tasks) as node:
            worker = Worker(node.address, queue="numbers", token="secret", resources={"gpu": 1})

            @worker.task()
            def double(number, task):
                return {"double": number * 2, "key": task.idempotency_key}

            @worker.task("refuse")
            def _(number):
                raise TaskError("never", retryable=False, type="Refused")

            @worker.task("odd")
            def _():
                return {1, 2}

            @worker.task("later")
            async def _(number):
                return number + 1

            self.run_until(worker, lambda: len(node.told) == 5, concurrency=2)
            self.assertEqual(node.told["a"], {"output": {"double": 42, "key": "k/a"}})
            self.assertEqual(node.told["b"]["failure"]["type"], "TypeError")
            self.assertTrue(node.told["b"]["failure"]["retryable"])
            self.assertEqual(node.told["c"], {"failure": {"type": "Refused", "message": "never", "retryable": False}})
            self.assertFalse(node.told["d"]["failure"]["retryable"])
            self.assertEqual(node.told["e"], {"output": 4})
            _, profile, authorization = next(each for each in node.requests if "/poll" in each[0])
            self.assertEqual((profile["queue"], profile["slots"], profile["resources"]), ("numbers", 2, {"gpu": 1}))
            self.assertEqual(profile["tasks"], ["double", "later", "odd", "refuse"])
            self.assertEqual(authorization, "Bearer secret")

    def test_a_cancelled_task_hears_of_it(self):
        with Node([task("a", "long")]) as node:
            worker = Worker(node.address)
            ended = threading.Event()

            @worker.task("long")
            def _(value, task: Task):
                try:
                    while True:
                        task.heartbeat({"done": 1})
                        threading.Event().wait(0.01)
                except TaskCancelled:
                    ended.set()
                    raise

            def cancel_after_progress():
                # The first heartbeat may precede the handler's first report.
                beats = [body["assignments"] for path, body, _ in node.requests if path.endswith("/heartbeat")]
                if [{"token": "a", "progress": {"done": 1}}] in beats and not node.cancelled:
                    node.cancelled.append("a")
                return ended.is_set()

            self.run_until(worker, cancel_after_progress)
            self.assertEqual((node.cancelled, node.told), (["a"], {}))

    def test_what_is_not_done_is_given_back(self):
        with Node([task("a", "long")]) as node:
            worker = Worker(node.address)
            begun = threading.Event()

            @worker.task("long")
            def _(value):
                begun.set()
                node.done.wait(10)

            self.run_until(worker, begun.is_set, patience=0.05)
            self.assertEqual(node.told, {"a": {"released": True}})
            node.done.set()

    def test_a_task_that_ends_its_thread_or_has_no_number_is_told(self):
        with Node([task("a", "leave"), task("b", "nan")]) as node:
            worker = Worker(node.address)
            worker.task("leave")(lambda value: sys.exit("no"))
            worker.task("nan")(lambda value: float("nan"))
            self.run_until(worker, lambda: len(node.told) == 2)
            self.assertEqual(node.told["a"]["failure"]["type"], "SystemExit")
            self.assertFalse(node.told["b"]["failure"]["retryable"])
            self.assertEqual([body["slots"] for path, body, _ in node.requests if path.endswith("/poll")], [0])

    def test_a_worker_without_a_node_can_be_ended(self):
        with Node() as gone:
            pass
        worker = Worker(gone.address)
        worker.task("one")(lambda value: 1)
        self.run_until(worker, lambda: True)

    def test_the_next_address_is_asked_where_one_does_not_answer(self):
        with Node([task("a", "one")]) as gone:
            pass
        with Node([task("a", "one")]) as node:
            worker = Worker([gone.address, node.address])
            worker.task("one")(lambda value: 1)
            self.run_until(worker, lambda: node.told == {"a": {"output": 1}})

    def test_a_refusal_says_why(self):
        with Node(refusal=(403, {"detail": "token:x may not take tasks of the queue 'media'"})) as node:
            worker = Worker(node.address, queue="media")
            worker.task("one")(lambda value: 1)
            with self.assertRaisesRegex(WorkerError, "may not take tasks of the queue 'media'"):
                worker.run()

    def test_mistakes_are_named(self):
        with self.assertRaisesRegex(ValueError, "address"):
            Worker("127.0.0.1:8001")
        with self.assertRaisesRegex(ValueError, "no task"):
            Worker("http://127.0.0.1:8001").run()


if __name__ == "__main__":
    unittest.main()
