"""flotilla storage, on the data of stopped nodes."""

from fleet import CommandTest, Fleet, ids, new_directory, two_cluster_fleet
from processes import run


class Storage(CommandTest):
    def test_an_unfinished_restore_is_refused(self):
        directory = new_directory()
        (directory / "restore-unfinished").touch()
        for verb in ["verify", "repair", "rescue"]:
            self.assertIn("was interrupted", run("storage", verb, directory, status=1).errors)

    def test_a_stopped_node_is_verified_repaired_migrated_and_rescued(self):
        fleet = Fleet(self.addCleanup)
        fleet.any.start("open", ["step:a", "signal", "signal"])
        old, new = fleet[300].data, fleet.directory / "rocksdb"
        fleet.stop(300)

        self.assertRegex(run("storage", "verify", old).output, r"(?s)format log, node 300 of .*every checksum matches")
        self.assertEqual(run("storage", "repair", old).output, "Nothing was damaged.\n")
        migrated = run("storage", "migrate", "--from", old, "--to", new, "--format", "rocksdb")
        self.assertIn("Moved 2 groups", migrated.output)
        self.assertIn("format rocksdb, node 300 of", run("storage", "verify", new).output)
        fleet.add(300, data=new).wait_until_ready()
        fleet[300].run("workflow", "signal", "open", "word", "--value", '"b"')
        self.until_equal(lambda: fleet[300].run("workflow", "query", "open", "said").json, ["a", "b"])

        # The rescue keeps only what this node has received.
        def commit_indexes(node):
            return {group["group"]: group["commitIndex"] for group in node.json("status")["groups"]}

        self.until_equal(lambda: len({str(commit_indexes(node)) for node in fleet}), 1)
        for node in fleet:
            fleet.kill(node.id)
        self.assertIn("continues without node 7, 12", run("storage", "rescue", new, "--accept-loss").output)
        survivor = fleet.add(300, data=new).wait_until_ready()
        for lost in [7, 12]:
            survivor.run("node", "remove", lost)
        self.until_equal(lambda: ids(survivor.json("node", "list")["nodes"]), [300])
        survivor.run("workflow", "signal", "open", "word", "--value", '"c"')
        self.assertEqual(survivor.result("open"), ["a", "b", "c"])

    def test_a_rescue_needs_no_further_option_on_a_member_of_all_clusters(self):
        fleet = two_cluster_fleet(self.addCleanup)
        data = fleet[300].data
        fleet.stop(300)
        self.assertIn("Start this node", run("storage", "rescue", data, "--accept-loss").output)

    def test_a_rescue_does_not_give_up_other_clusters_unasked(self):
        fleet = two_cluster_fleet(self.addCleanup)
        # Otherwise both clusters would take the new node.
        fleet.any.run("policy", "set", "--cluster-size", 3)
        data = fleet.add(400).wait_until_ready().data
        fleet.stop(400)
        self.assertIn("--abandon-clusters", run("storage", "rescue", data, "--accept-loss", status=1).errors)
        self.assertIn("continues without", run("storage", "rescue", data, "--accept-loss", "--abandon-clusters").output)
