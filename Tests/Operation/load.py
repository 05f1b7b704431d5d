"""Customers that keep arriving, and the audit of what their orders did. Only the SDK repeats a request."""

import collections
import contextlib
import itertools
import threading
import time

import flotilla

STEPS = ["reserve", "charge", "pack", "ship"]
SECONDS_BETWEEN_CUSTOMERS = 0.3

Effect = collections.namedtuple("Effect", "run step edge build process")


class Gate:
    """Lets the operator suspend one kind of request, and see when the last one has ended."""

    def __init__(self):
        self._lock = threading.Lock()
        self._is_open = True
        self.inside = set()

    @contextlib.contextmanager
    def entered(self, name, wanted=True):
        with self._lock:
            if is_admitted := wanted and self._is_open:
                self.inside.add(name)
        try:
            yield is_admitted
        finally:
            self.inside.discard(name)

    @contextlib.contextmanager
    def closed(self):
        with self._lock:
            self._is_open = False
        yield
        self._is_open = True


class Load:
    def __init__(self, settings, ledger, random):
        self._client = flotilla.BlockingClient(**settings)
        self._ledger, self._random = ledger, random
        self._stopping = threading.Event()
        self._arrivals = threading.Thread(target=self._admit, daemon=True)
        self._failures, self._receipts = [], []
        # A slow machine gets fewer customers, instead of a growing backlog.
        self.most_open = 40
        self.queries, self.pinning = Gate(), Gate()
        self.open, self.started, self.pinned, self.finished = set(), set(), set(), set()

    def start(self):
        self._client.open()
        self._arrivals.start()

    def stop(self):
        self._stopping.set()
        self._arrivals.join()

    def _admit(self):
        numbers = itertools.count(1)
        while not self._stopping.wait(SECONDS_BETWEEN_CUSTOMERS):
            if len(self.open) < self.most_open:
                random = self._random
                plan = {"id": f"order-{next(numbers)}", "items": random.randint(1, 3), "seconds": random.uniform(1, 3)}
                # After the longer pause, the run has left its worker.
                habits = random.random() < 0.4, random.choice([0, 0, 1.5])
                self.open.add(plan["id"])
                threading.Thread(target=self._visit, args=(plan, *habits), daemon=True).start()

    def _visit(self, plan, wants_pin, pause):
        name = plan["id"]
        try:
            with self.pinning.entered(name, wants_pin) as is_pinned:
                if is_pinned:
                    self.pinned.add(name)
                self._buy("pinned_order" if is_pinned else "order", plan, pause)
        except Exception as error:  # noqa: BLE001 - `check` raises it on the main thread.
            error.add_note(f"of {name}, at {time.strftime('%X')}")
            self._failures.append(error)
        else:
            self.finished.add(name)
            self.open.remove(name)

    def _buy(self, workflow, plan, pause):
        run = self._client.start(workflow, plan, id=plan["id"])
        self.started.add(run.id)
        *first, last = items = list(range(plan["items"]))
        for item in first:
            run.signal("item", item)
        time.sleep(pause)
        with self.queries.entered(run.id) as may_ask:
            if may_ask:
                basket = run.query("basket")
                assert basket == first[: len(basket)], basket
        run.signal("item", last)
        output = run.result()
        assert output["items"] == items, output
        self._receipts += [output["receipt"], self._client.call("till.ring", "main")]

    def effects(self):
        # The last line may still be incomplete.
        return [Effect(*line.split()) for line in self._ledger.read_text().split("\n")[:-1]]

    def pinned_to(self, build):
        return {effect.run for effect in self.effects() if effect.build == build and effect.run in self.pinned}

    def check(self):
        """Raises no AssertionError, because waiting would not mend any of this."""
        if self._failures:
            raise RuntimeError(f"requests of {len(self._failures)} customers have failed") from self._failures[0]
        seen, builds = {}, {}
        for effect in self.effects():
            if (earlier := seen.setdefault(effect[:3], effect)) is not effect:
                raise RuntimeError(f"a step was repeated: {earlier}, then {effect}")
            if effect.run in self.pinned and builds.setdefault(effect.run, effect.build) != effect.build:
                raise RuntimeError(f"a run that is pinned to {builds[effect.run]} has moved: {effect}")

    def audit(self):
        self.check()
        expected = set(itertools.product(self.started, STEPS, ["began", "ended"]))
        found = {effect[:3] for effect in self.effects()}
        assert found == expected, f"lost: {expected - found}; unexpected: {found - expected}"
        # A call that the object has applied twice leaves a gap, and one that it has lost leaves a duplicate.
        receipts = sorted([*self._receipts, self._client.call("till.ring", "main")])
        assert receipts == list(range(1, 2 * len(self.started) + 2)), receipts
        assert self._client.count_runs(status="completed") == len(self.started)
        self._client.close()
