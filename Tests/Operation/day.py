"""What the operator does. Each event waits for orders to finish and not for a time, so it suits any machine."""

import time
from dataclasses import dataclass
from random import Random

from deployment import NEW_IDS, Deployment
from fleet import IDS
from load import STEPS, Load
from processes import eventually


@dataclass(frozen=True)
class Form:
    most_workers: int
    rollouts: int
    orders_between_events: int
    kills_a_node: bool
    reconnect_window: str | None


# A loaded CI machine can stall a healthy worker for longer than the default window.
SHORT = Form(most_workers=4, rollouts=2, orders_between_events=2, kills_a_node=False, reconnect_window="10s")
LONG = Form(most_workers=10, rollouts=5, orders_between_events=25, kills_a_node=True, reconnect_window=None)


class Day:
    def __init__(self, form, seed):
        self.began = time.monotonic()
        self.form, self.random = form, Random(seed)
        self.site = Deployment(form.reconnect_window)
        self.load = Load(self.site.client_settings, self.site.ledger, Random(f"load {seed}"))
        self.build = "build-0"

    def run(self):
        # The first worker registers the workflows.
        self.scale(1)
        self.load.start()
        self.serve()
        for event, *arguments in self.plan():
            event(*arguments)
            self.serve()
        self.load.stop()
        self.until_none("open orders", lambda: self.load.open)
        self.load.audit()
        self.scale(0)
        self.say(f"Passed: each of {len(self.load.started) * len(STEPS)} effects happened once, and no request failed")

    def plan(self):
        form, random = self.form, self.random
        bad = random.randint(1, form.rollouts)
        deploys = [(self.roll_back if n == bad else self.roll_out, f"build-{n}") for n in range(1, form.rollouts + 1)]
        killed = random.choice(IDS)
        upkeep = [(self.reload,), *((self.restart, node_id) for node_id in random.sample(IDS, len(IDS)))]
        for old, new in zip(random.sample(IDS, len(IDS)), NEW_IDS, strict=True):
            upkeep.append((self.replace_dead if form.kills_a_node and old == killed else self.replace, old, new))
        # Both lists keep their order.
        turns = [deploys] * len(deploys) + [upkeep] * len(upkeep)
        random.shuffle(turns)
        events = [turn.pop(0) for turn in turns]
        events.insert(random.randint(2, 5), (self.scale, 2))
        return [(self.night,), (self.scale, form.most_workers), *events, (self.night,)]

    def say(self, text):
        elapsed = time.monotonic() - self.began
        print(f"{time.strftime('%X')} {elapsed:4.0f} s {len(self.load.finished):5} orders  {text}", flush=True)

    def until(self, check):
        def check_all():
            self.site.check_processes()
            self.load.check()
            check()

        eventually(check_all)

    def until_none(self, what, read):
        def check():
            assert not (left := sorted(read())), f"there are still {what}: {left}"

        self.until(check)

    def until_more(self, what, read, count=1):
        goal = len(read()) + count

        def check():
            assert len(read()) >= goal, f"no more {what}; open: {sorted(self.load.open)}"

        self.until(check)

    def until_serving(self, build):
        self.until_more(f"runs are pinned to {build}", lambda: self.load.pinned_to(build))

    def serve(self):
        self.until_more("orders finish", lambda: self.load.finished, self.form.orders_between_events)

    def scale(self, count):
        workers = list(self.site.workers)
        self.say(f"Scaling from {len(workers)} to {count} workers")
        self.site.stop_workers(self.random.sample(workers, max(0, len(workers) - count)))
        for _ in range(count - len(workers)):
            self.site.start_worker(self.build)

    def night(self):
        # Only a query needs a worker at once.
        with self.load.queries.closed():
            self.until_none("queries", lambda: self.load.queries.inside)
            self.scale(0)
            goal = len(self.load.started) + 3
            self.load.most_open += 3
            self.until_none("starts to come without workers", lambda: range(len(self.load.started), goal))
            self.scale(1)

    def roll_out(self, build):
        self.say(f"Rolling out {build}")
        old = list(self.site.workers)
        for _ in old:
            self.site.start_worker(build)
        self.site.stop_workers(old[1:])
        self.until_serving(build)
        earlier = self.load.pinning.inside - self.load.pinned_to(build)
        self.until_none(f"runs that may need {self.build}", lambda: earlier & self.load.open)
        self.site.stop_workers(old[:1])
        self.build = build

    def roll_back(self, build):
        self.say(f"Rolling out {build}, and back to {self.build}")
        self.site.start_worker(build)
        self.until_serving(build)
        # The newest build gets every new pinned run, so its last one would never end.
        with self.load.pinning.closed():
            self.until_none("pinned runs", lambda: self.load.pinning.inside)
            self.site.stop_workers(self.site.workers_of(build))
        self.until_serving(self.build)

    def reload(self):
        self.say("Reloading haproxy")
        self.site.balancer.reload()

    def restart(self, node_id):
        self.say(f"Restarting node {node_id}")
        self.site.fleet.stop(node_id)
        self.site.add_node(node_id)
        self.until(self.site.check_voters)

    def replace(self, old, new):
        self.say(f"Replacing node {old} with node {new}")
        fleet = self.site.fleet
        self.site.add_node(new)
        fleet[new].run("node", "drain", old)

        def check_drained():
            status = fleet[new].text("status", status=None)
            assert "is drained" in status, status

        self.until(check_drained)
        leaving = fleet.nodes.pop(old)
        self.site.balancer.reload()
        fleet[new].run("node", "remove", old)
        self.until(self.site.check_voters)
        leaving.process.kill()

    def replace_dead(self, old, new):
        self.say(f"Killing node {old}, whose votes go to node {new} after the member timeout")
        fleet = self.site.fleet
        fleet.any.run("policy", "set", "--member-timeout", "30s", "--voter-timeout", "30s")
        fleet.kill(old)
        self.site.add_node(new)
        self.until(self.site.check_voters)
