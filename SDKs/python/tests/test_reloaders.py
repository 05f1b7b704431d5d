"""The parent process of a development reloader keeps its old code, so it must run no workflow."""

import pytest

from support import python


@pytest.mark.parametrize("module", ["werkzeug._reloader", "django.utils.autoreload"])
def test_the_serving_process_of_a_reloader_runs_the_steps(module, tmp_path):
    code = f"""
        import os
        import flotilla
        from {module} import run_with_reloader

        @flotilla.step
        def process() -> int:
            return os.getpid()

        @flotilla.workflow
        async def where() -> int:
            return await process()

        node = flotilla.BlockingNode([where], data="data").open()
        if os.environ.keys() & {{"RUN_MAIN", "WERKZEUG_RUN_MAIN"}}:
            print(node.start(where).result() == os.getpid())
        else:
            run_with_reloader(print)
    """
    ended = python(code, tmp_path)
    assert (ended.stdout, ended.returncode) == ("True\n", 0), ended.stderr
    assert "closing the node" in ended.stderr
    assert "Traceback" not in ended.stderr


def test_a_thread_of_the_parent_cannot_open_a_node_later(tmp_path):
    code = """
        import subprocess
        from concurrent.futures import ThreadPoolExecutor
        import flotilla
        from werkzeug._reloader import run_with_reloader

        @flotilla.workflow
        async def nightly() -> None:
            pass

        node = flotilla.BlockingNode([nightly], memory=True)
        subprocess.call = lambda *_, **__: print(ThreadPoolExecutor().submit(node.open).exception())
        run_with_reloader(print)
    """
    assert "reloader" in python(code, tmp_path).stdout
