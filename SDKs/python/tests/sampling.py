"""With FLOTILLA_FEWER_CASES=1, each parametrized test runs a third of its cases, and at least one."""

import collections
import os
import re
import zlib

import pytest

#: The manual's code and the suites of other projects always run in full.
WHOLE = re.compile("conformance|example|guide|manual")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if os.environ.get("FLOTILLA_FEWER_CASES") != "1":
        return
    cases = collections.defaultdict(list)
    for item in items:
        cases[item if WHOLE.search(item.nodeid) else item.nodeid.partition("[")[0]].append(item)
    # Every third case would often have the same framework. A checksum spreads them, and is the same in each run.
    ordered = (sorted(own, key=lambda item: zlib.crc32(item.nodeid.encode())) for own in cases.values())
    kept = {item for own in ordered for item in own[::3]}
    config.hook.pytest_deselected(items=[item for item in items if item not in kept])
    items[:] = [item for item in items if item in kept]
