"""flotilla cluster."""

from fleet import IDS, CommandTest, Fleet, ids, two_cluster_fleet
from processes import eventually


class Clusters(CommandTest):
    def until_cluster(self, cluster, **members):
        for node in self.fleet:
            self.until(lambda node=node: node.json("cluster", "describe", cluster), **members)

    def clusters(self):
        return ids(self.fleet.any.json("cluster", "list")["clusters"])

    def test_a_drained_cluster_hands_over_its_runs_and_disappears(self):
        fleet = self.fleet = two_cluster_fleet(self.addCleanup)
        kept, drained = self.clusters()
        runs = [f"moved-{number}" for number in range(8)]
        for run_id in runs:
            fleet.any.start(run_id, ["step:a", "signal"])
        eventually(lambda: self.assertGreater(fleet.any.json("cluster", "describe", drained)["workflows"], 0))
        self.assert_has(fleet.any.json("cluster", "drain", drained, "--into", kept), successor=kept)
        self.until_equal(self.clusters, [kept])
        self.until_cluster(kept, workflows=len(runs))
        fleet.any.run("workflow", "signal", "--all", "word", "--value", '"b"', "--yes")
        for run_id in runs:
            self.assertEqual(fleet.any.result(run_id), ["a", "b"])

    def test_a_cluster_changes_members_and_is_recovered_or_destroyed_after_it_loses_its_quorum(self):
        # Two more nodes can take a cluster's majority with them while the management group keeps its own.
        policy = ["--single-below", 3, "--rebalance-period", "1h", "--idle-ttl", "1h", "--voter-selection", "7,12,300"]
        fleet = self.fleet = Fleet(self.addCleanup, policy=policy)
        for node_id in [41, 52]:
            fleet.add(node_id)
        # Until the general cluster has all nodes, the rebalancer would give the spare ones to the clusters below.
        self.until_equal(
            lambda: [
                (cluster["spansFleet"], cluster["voters"]) for cluster in fleet[7].json("cluster", "list")["clusters"]
            ],
            [(False, [7, 12, 41, 52, 300])],
        )

        recovered = fleet[7].json("cluster", "create", "--nodes", "12,41,300", "--type", "sample_words")["id"]
        destroyed = fleet[7].json("cluster", "create", "--nodes", "12,41,52", "--type", "benchmark_steps")["id"]
        self.until_cluster(recovered, pinnedType="sample_words", voters=[12, 41, 300])
        fleet[12].run("cluster", "add", recovered, 52)
        # The number of voters stays odd.
        self.until_cluster(recovered, voters=[12, 41, 300], learners=[52])
        fleet[300].run("cluster", "remove", recovered, 12)
        self.until_cluster(recovered, voters=[41, 52, 300], waitsFor=[])
        self.until_cluster(destroyed, voters=[12, 41, 52])

        fleet[7].run("policy", "set", "--pinned-types", "sample_words")
        fleet[7].start("open", ["step:a", "signal"])
        self.until_cluster(recovered, workflows=1)
        # The recovery keeps only what the survivor has received.
        self.until(lambda: fleet[300].json("status")["workflows"], running=1)
        fleet.kill(41)
        fleet.kill(52)

        # Without a quorum, the drain cannot finish before it is cancelled.
        fleet[7].run("cluster", "drain", destroyed)
        self.until_cluster(destroyed, phase="draining")
        fleet[12].run("cluster", "resume", destroyed)
        self.until_cluster(destroyed, phase="active")
        fleet[300].run("cluster", "destroy", destroyed, "--force")
        eventually(lambda: self.assertNotIn(destroyed, self.clusters()))

        # The command refuses until the lost nodes count as silent.
        plan = eventually(lambda: fleet[12].json("cluster", "recover", recovered, "--force"))
        self.assert_has(plan, survivor=300, givenUp=[41, 52], isCarriedOut=True)
        self.assertEqual(ids(plan["candidates"], "node"), [300])
        self.until_cluster(recovered, incarnation=2, voters=IDS)
        fleet[7].run("workflow", "signal", "open", "word", "--value", '"b"')
        self.assertEqual(fleet[12].result("open"), ["a", "b"])
