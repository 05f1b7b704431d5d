"""flotilla proxy, in front of a fleet and of flotilla dev."""

from fleet import IDS, Client, FleetTest, ids, new_directory, serve


class Proxy(FleetTest):
    needs_empty_fleet = True

    def start_proxy(self, *words):
        process = serve(self.addCleanup, "proxy", "--listen", "127.0.0.1:0", "--by", "hint", *words)
        return process, Client(process.wait_for(r"the proxy has started address=(\S+)\s")[1])

    def test_a_proxy_routes_to_two_shards_and_merges_their_answers(self):
        addresses = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        dev = serve(self.addCleanup, "dev", *addresses, "--data", new_directory())
        shards = {"a": self.cli, "b": Client(dev.wait_for(r"Dashboard +http://(\S+)/")[1])}
        a = "a=" + ",".join(f"http://{node.http}" for node in self.fleet)
        b = f"b=http://{shards['b'].http}"
        process, proxy = self.start_proxy("--shard", a, "--shard", b, "--previous", "a")

        runs = {f"run{number}-{shard}": shard for number in range(3) for shard in shards}
        for run_id in runs:
            self.assert_has(proxy.start(run_id, [f"step:{run_id}"], "--wait"), output=[run_id])
        for name, shard in shards.items():
            self.assertEqual(ids(shard.json("workflow", "list")["workflows"]), [id for id in runs if runs[id] == name])
        self.assertEqual({run["id"]: run["shard"] for run in proxy.json("workflow", "list")["workflows"]}, runs)
        self.assertEqual(proxy.json("workflow", "count")["count"], len(runs))
        self.assertEqual(ids(proxy.json("node", "list", "--http", f"http://{proxy.http}/shards/a")["nodes"]), IDS)
        self.assertEqual(proxy.json("proxy", "moves")["moves"], [])

        # The proxy has to search for a run that is not where its ID belongs.
        shards["a"].start("stray-b", ["step:found"], "--wait")
        self.assertEqual(proxy.result("stray-b"), ["found"])
        self.assertEqual(proxy.json("proxy", "moves")["moves"], [{"from": "a", "to": "b", "count": 0, "finished": 1}])

        jobs = [f"job{number}-{shard}" for number in range(3) for shard in shards]
        batch = [{"id": job, "url": f"http://{proxy.http}/", "delay": "3650d"} for job in jobs]
        self.assertEqual([answer["id"] for answer in proxy.request("/v1/jobs", {"jobs": batch})["jobs"]], jobs)
        self.assertEqual(ids(proxy.json("job", "list")["jobs"]), jobs)

        dev.stop()
        partial = proxy.json("workflow", "count", "--no-internal", status=1)
        self.assert_has(partial, count=4, unavailable=["b"])
        process.stop()
