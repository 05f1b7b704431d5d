"""Code may wrap one object in each run, and a replay does so again."""

import dataclasses
import functools
import sys

import agents
import pytest
from agents.mcp import MCPServerStdio
from langchain_openai import ChatOpenAI

import flotilla
from flotilla import langgraph, openai_agents


def test_a_server_gets_one_wrapper_with_one_set_of_options():
    server = MCPServerStdio({"command": sys.executable})
    call = openai_agents.mcp_server(server, stream=False).call_tool
    assert openai_agents.mcp_server(server, stream=False).call_tool is call
    with pytest.raises(flotilla.InvalidInput, match="wrapped already"):
        openai_agents.mcp_server(server)


@pytest.mark.parametrize(
    "wrap", [lambda: (openai_agents.model, "mock"), lambda: (langgraph.model, ChatOpenAI(model="mock"))]
)
def test_a_model_keeps_its_wrapper_and_its_options(wrap):
    model, inner = wrap()
    hidden = model(inner, stream=False)
    assert model(hidden) is hidden and model(hidden, stream=False) is hidden
    with pytest.raises(flotilla.InvalidInput, match="wrapped already"):
        model(hidden, retry=flotilla.Retry(2))


@dataclasses.dataclass
class Rule:
    code: int

    def applies(self, error):
        return error.code == self.code


@pytest.mark.parametrize(
    "predicate",
    [
        lambda code: lambda error: error.code == code,
        lambda code: lambda error, code=code: error.code == code,
        lambda code: Rule(code).applies,
        lambda code: functools.partial(Rule.applies, Rule(code)),
    ],
)
def test_options_that_the_same_code_has_built_are_equal(predicate):
    def wrapped(code):
        return openai_agents.mcp_server(server, retry=flotilla.Retry(2, retry_if=predicate(code)))

    server = MCPServerStdio({"command": sys.executable})
    assert wrapped(1) is wrapped(1)
    with pytest.raises(flotilla.InvalidInput, match="wrapped already"):
        wrapped(2)


def test_a_session_keeps_its_wrapper():
    session = openai_agents.session(agents.SQLiteSession("ann"))
    assert openai_agents.session(session) is session
    session.close()
