"""The benchmark of the manual."""

import pytest

import benchmark

pytestmark = pytest.mark.flotilla


async def test_the_measured_turn_sends_the_whole_conversation(server, tmp_path, capsys):
    await benchmark.measure("pydantic-ai", str(tmp_path), turns=3, samples=1, is_full=False)
    assert len(server.requests[-1]["messages"]) == 15
    assert "until the model's step starts" in capsys.readouterr().out
