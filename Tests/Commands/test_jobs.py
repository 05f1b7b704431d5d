"""flotilla job, with a receiver in this process."""

import http.server
import threading

from fleet import IDS, FleetTest, ids
from processes import eventually

FAR_FUTURE = "2126-12-24T18:00:00Z"


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status = self.server.status
        self.server.requests.append((self.path, body.decode()))
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    # A batch arrives at once.
    request_queue_size = 128


class Jobs(FleetTest):
    def setUp(self):
        self.receiver = Server(("127.0.0.1", 0), Receiver)
        self.receiver.requests, self.receiver.status = [], 200
        self.url = f"http://127.0.0.1:{self.receiver.server_port}"
        threading.Thread(target=self.receiver.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(self.receiver.server_close)
        self.addCleanup(self.receiver.shutdown)

    def until_job(self, job_id, status):
        return self.until(lambda: self.cli.json("job", "describe", job_id), status=status)

    def listed(self, *options):
        return ids(self.cli.json("job", "list", *options)["jobs"])

    def test_a_job_is_delivered_and_redelivered(self):
        self.cli.run("job", "create", "--id", "paid", "--url", f"{self.url}/paid", "--body", "17")
        self.assertIn(self.until_job("paid", "delivered")["attempts"][0]["node"], IDS)
        self.cli.run("job", "redeliver", "paid", "--url", f"{self.url}/again")
        self.until_equal(lambda: self.receiver.requests, [("/paid", "17"), ("/again", "17")])

    def test_a_batch_answers_in_order_and_its_dead_jobs_are_retried(self):
        jobs = [f"batch-{number:02}" for number in range(30)]
        self.receiver.status = 404
        batch = [{"id": job, "url": f"{self.url}/batch", "text": job} for job in jobs]
        answers = self.cli.request("/v1/jobs", {"jobs": batch})["jobs"]
        self.assertEqual([(answer["status"], answer["id"]) for answer in answers], [(201, job) for job in jobs])
        self.until_equal(lambda: self.listed("--destination", self.url, "--status", "dead"), jobs)

        self.receiver.status = 200
        self.cli.run("job", "retry", jobs[0])
        self.until_job(jobs[0], "delivered")
        self.assertEqual(self.cli.text("job", "retry", "--all", "--destination", self.url), "Retrying 29 jobs.\n")
        for _ in self.fleet:
            self.until_equal(lambda: self.listed("--destination", self.url, "--status", "delivered"), jobs)
        self.assertEqual(sorted(body for _, body in self.receiver.requests), sorted(jobs * 2))

    def test_the_node_that_fails_to_deliver_a_job_lists_its_destination(self):
        self.receiver.status = 503
        self.cli.run("job", "create", "--id", "busy", "--url", f"{self.url}/busy")

        def first_attempt():
            attempts = self.cli.json("job", "describe", "busy")["attempts"]
            self.assertTrue(attempts)
            return attempts[0]

        attempt = eventually(first_attempt)
        self.assert_has(attempt, status=503)
        self.assertIn(self.url, self.fleet[attempt["node"]].text("job", "destinations"))
        self.cli.run("job", "cancel", "busy")

    def test_a_waiting_job_is_paused_resumed_cancelled_and_deleted(self):
        self.cli.run("job", "create", "--id", "later", "--url", self.url, "--at", FAR_FUTURE)
        for verb, status in [("pause", "paused"), ("resume", "open"), ("cancel", "cancelled")]:
            self.cli.run("job", verb, "later")
            self.until_job("later", status)
        self.cli.run("job", "delete", "later")
        self.assertIn("there is no job", self.cli.run("job", "describe", "later", status=1).errors)
        self.assertEqual(self.receiver.requests, [])

    def test_a_job_waits_for_all_of_its_dependencies(self):
        earlier = [f"earlier-{number}" for number in range(3)]
        for job in earlier:
            self.cli.run("job", "create", "--id", job, "--url", f"{self.url}/{job}", "--at", FAR_FUTURE)
        self.cli.run("job", "create", "--id", "last", "--url", f"{self.url}/last", "--after", ",".join(earlier))
        for job in earlier:
            self.cli.run("job", "update", job, "--delay", "0s")
            self.until_job(job, "delivered")
        self.until_job("last", "delivered")
        self.assertEqual([path[1:] for path, _ in self.receiver.requests], [*earlier, "last"])

    def test_a_recurring_job_is_updated_and_triggered(self):
        self.cli.run("job", "create", "--id", "leap", "--url", f"{self.url}/old", "--cron", "0 9 29 2 *")
        self.cli.run("job", "update", "leap", "--url", f"{self.url}/new")
        self.cli.run("job", "trigger", "leap")
        self.until_equal(lambda: len(self.listed("--made-by", "leap", "--status", "delivered")), 1)
        self.assertEqual(self.receiver.requests, [("/new", "")])
        self.assertEqual(self.listed("--recurring"), ["leap"])
