"""The dashboard's page of a run, in a browser."""

import contextlib
import json
from collections.abc import Iterator

import pytest

from dashboard import shown_runs as runs
from dashboard.browser import CHROMIUM, Browser, elements
from dashboard.source_proxy import source_proxy
from flotilla import BlockingNode
from flotilla.agents import answer
from support import eventually

pytestmark = pytest.mark.skipif(not CHROMIUM, reason="Chromium is not installed")

requests: list[str] = []


@pytest.fixture(scope="module")
def node() -> Iterator[BlockingNode]:
    with BlockingNode(runs.WORKFLOWS, memory=True, http="127.0.0.1:0") as node:
        yield node


@pytest.fixture(scope="module")
def browser(node: BlockingNode, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with source_proxy(node.http_address, requests) as url:
        browser = Browser(tmp_path_factory.mktemp("browser"))
        try:
            browser.attach()
            browser.call("Page.navigate", url=f"{url}/#/workers")
            browser.sees("No workers.")
            yield browser
        finally:
            browser.close()


@pytest.fixture
def page(browser: Browser) -> Iterator[Browser]:
    browser.resize(1200)
    browser.complaints.clear()
    yield browser
    assert not browser.complaints


def visit(page: Browser, id: str) -> None:
    requests.clear()
    page.evaluate(f"location.hash = '#/run/{id}'")
    page.sees(id, "h1")


def confirm(page: Browser, verb: str) -> None:
    page.click(verb, "dialog button")
    page.wait("document.querySelector('.answer[data-kind=done]')")
    page.click("Close")
    page.wait("!document.querySelector('dialog')")


def press(page: Browser, verb: str, order: str) -> None:
    """Clicks a button of the approval that shows an order."""
    page.sees(order, ".approval pre")
    place = page.evaluate(f"{elements('.approval')}.find((each) => each.innerText.includes('{order}')).dataset.key")
    page.click(verb, f"[data-key='{place}'] button")
    page.sees(order, "dialog pre")


@contextlib.contextmanager
def responses(page: Browser, change: str) -> Iterator[None]:
    """Passes each response through a JavaScript function of its address and itself."""
    page.evaluate(f"""{{
        const real = (window.realFetch = fetch);
        fetch = async (address, options) => ({change})(address, await real(address, options));
    }}""")
    try:
        yield
    finally:
        page.evaluate("void (fetch = realFetch)")


def test_a_step_has_its_attempts_and_emits_and_fetches_them_when_it_is_opened(
    node: BlockingNode, page: Browser
) -> None:
    node.start(runs.agent, 1100, id="agent").result()
    visit(page, "agent")
    page.sees(runs.MARKUP, ".name")
    assert page.texts(".name") == [f"ask about {runs.MARKUP}", "echo"]
    assert page.texts(".pill") == ["2 attempts", "1,100 emits"]
    assert not [path for path in requests if "values=1" in path or "progress?" in path]

    page.click("ask")
    page.sees("t1099 ", ".block:not(.retracted)")
    page.sees("a false start", ".retracted")
    page.sees(f"answer {runs.MARKUP}")
    page.click("Stack")
    page.sees("raise ConnectionError", ".attempts")
    page.resize(360)
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    assert not page.texts("main img, main u")
    page.click("Internal records")
    page.sees("$inner/writer")


def test_emits_without_a_source_share_a_row(node: BlockingNode, page: Browser) -> None:
    node.start(runs.ticker, 30, id="ticker").result()
    visit(page, "ticker")
    assert page.texts(".name") == ["stream progress", "echo"]
    page.click("stream")
    page.sees("28\n29", ".emitted")


def test_the_kept_values_of_a_stream_are_shown_without_the_dropped_ones(node: BlockingNode, page: Browser) -> None:
    node.start(runs.ticker.bind(30, keep_last=2), id="trimmed").result()
    visit(page, "trimmed")
    page.click("stream")
    page.sees("28\n29", ".emitted")
    assert not page.texts(".problem")


def test_handlers_follow_their_messages_and_children_open_in_place(node: BlockingNode, page: Browser) -> None:
    node.start(runs.desk, id="desk").update(runs.limit, 41)
    visit(page, "desk")
    page.click("update limit", ".row:has(+ .handled) summary")
    page.sees("42", "[data-key=Reply]")
    assert page.texts(".handled .name") == ["store"]
    page.click("child ticker")
    page.sees("stream progress", ".row .row")
    page.click("child countdown")
    page.sees("left 0", ".row .row")
    assert page.texts(".row a") == ["desk/ticker/0", "named child"]


def test_the_error_of_an_agents_tool_names_its_step(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.failed_tool, id="failed tool")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "failed tool")
    page.sees("Error in step tool:pay", "h2")


def test_a_handled_failure_with_the_same_text_is_not_named_as_the_cause(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.outage, True, id="handled outage")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "handled outage")
    assert page.texts(".critical h2") == ["Error in step pay"]
    page.click("Retry")
    page.sees("will run again", "dialog")
    assert page.texts("dialog li") == ["pay"]
    page.click("Close")


def test_a_step_that_a_retry_would_not_redo_is_only_a_hint(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.cleaned_up, id="cleaned up")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "cleaned up")
    page.sees("Step parse has failed with the same text.", ".critical")
    assert page.texts(".critical h2, .critical button") == ["Error", "Retry", "Show the step"]


def test_the_dialog_of_a_fork_lists_a_failed_step_that_may_have_had_its_effect(
    node: BlockingNode, page: Browser
) -> None:
    run = node.start(runs.outage, False, id="forked outage")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "forked outage")
    page.click("Fork from here")
    page.sees("1 other step may run again", "dialog")
    named = page.texts(".critical h2")[0].split()[-1]
    assert sorted([named, *page.texts("dialog li")]) == ["lookup", "pay"]
    page.click("Close")


def test_the_dialog_of_a_fork_lists_an_unfinished_step(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.stuck, id="stuck")
    eventually(lambda: run.describe()["checkpoints"])
    run.terminate()
    visit(page, "stuck")
    page.click("echo")
    page.click("Fork from here", ".row button")
    page.sees("1 other step may run again", "dialog")
    assert page.texts("dialog li") == ["charge"]
    page.click("Close")


def test_the_dialog_of_a_fork_lists_a_child(node: BlockingNode, page: Browser) -> None:
    node.start(runs.parent, id="parent").result()
    visit(page, "parent")
    page.click("echo")
    page.click("Fork from here", ".row button")
    page.sees("1 other step may run again", "dialog")
    assert page.texts("dialog li") == ["ticker (a child, with all its steps)"]
    page.click("Close")


def test_the_dialog_of_a_retry_lists_each_step_that_will_run_again(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.outage, False, id="outage")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "outage")
    page.click("Retry")
    page.sees("2 steps", "dialog")
    assert sorted(page.texts("dialog li")) == ["lookup", "pay"]
    page.click("Close")


def test_a_failed_step_is_forked_and_retried(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.payment, id="payment")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "payment")
    page.click("Show the step")
    page.sees("raise ValueError", ".attempts")
    runs.deployed["card"] = "valid"
    page.click("Fork from here", ".row button")
    page.call("Input.insertText", text="forked")
    confirm(page, "Fork")
    assert node.get_run("forked").result(timeout=30) == "paid"
    page.click("Retry", ".row button")
    confirm(page, "Retry")
    page.sees('"paid"', ".row")
    page.sees("Attempt 1 of retry 1", ".attempts")
    assert not page.texts(".row [data-status=failed]")


def test_the_dialog_of_a_fork_lists_the_finished_steps_that_will_run_again(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.transfer, id="transfer")
    eventually(lambda: run.describe()["status"] == "failed")
    visit(page, "transfer")
    page.sees("check", "h2")
    page.click("Fork from here")
    page.sees("at most once", "dialog")
    assert sorted(page.texts("dialog li")) == ["release", "wire"]
    page.click("Close")


def test_an_open_dialog_does_not_retry_a_later_failure(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.failed_tool, id="failed twice")
    first = eventually(lambda: run.describe().get("finishedAt"))
    page.evaluate("location.hash = '#/run/failed%20twice'")
    page.sees("failed twice", "h1")
    page.click("Retry")
    run.retry()
    second = eventually(lambda: (time := run.describe().get("finishedAt")) != first and time)
    page.click("Retry", "dialog button")
    page.sees("The run has changed", ".answer")
    page.click("Close")
    assert run.describe()["finishedAt"] == second


def test_a_fork_begins_in_the_execution_that_the_viewer_has_chosen(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.chat, 1, id="chat")
    eventually(lambda: run.describe()["waits"])
    visit(page, "chat")
    page.click("speak")
    page.click("Fork from here", ".row button")
    page.call("Input.insertText", text="first turn")
    run.signal(runs.more, 2)
    eventually(lambda: (state := run.describe())["input"] == 2 and state["waits"])
    confirm(page, "Fork")
    assert node.get_run("first turn").describe()["input"] == 1


def test_a_signal_that_is_sent_again_after_a_lost_response_arrives_once(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.batches, id="resent")
    visit(page, "resent")
    page.click("Signal")
    page.wait("document.querySelector('dialog [name=name]')")
    page.evaluate("""{
        document.querySelector('dialog [name=name]').value = 'note';
        const real = fetch;
        fetch = async (address, options) => {
            const response = await real(address, options);
            if (options.method !== 'POST') return response;
            fetch = real;
            throw new TypeError('lost');
        };
    }""")
    page.click("Send", "dialog button")
    page.sees("does not respond", "dialog")
    confirm(page, "Send")
    assert [event["name"] for event in run.history()["events"]].count("signal/note") == 1


def test_the_text_events_of_an_agent_are_joined(node: BlockingNode, page: Browser) -> None:
    node.start(runs.chat, 7, id="joined")
    visit(page, "joined")
    page.click("speak")
    page.sees("Turn 7.", ".emitted")


def test_an_approval_is_shown_as_one_wait(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.review, id="review")
    eventually(lambda: ["second" in each["name"] for each in run.describe()["waits"]] in ([True, False], [False, True]))
    visit(page, "review")
    page.sees("The call has no arguments.", ".waits")
    page.sees("approval:first", ".name")
    assert page.texts(".waits h2") == ["Waiting for approval of second"]
    names = [name.strip() for name in page.texts(".name") if "approval:" in name]
    assert names == ["awakeable approval:first", "awakeable approval:second"]
    assert "approval:" not in "".join(page.texts("main dt, main table"))


def test_an_approval_without_an_answer_keeps_a_row(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.refunds, [{"order": "A1"}], id="unanswered")
    visit(page, run.id)
    page.sees("A1", ".approval")
    run.terminate()
    page.sees("terminated", ".title")
    assert [name.strip() for name in page.texts(".name") if "approval" in name] == [
        "awakeable approval:refund",
        "approval_request",
    ]


def test_parallel_approvals_are_each_answered_by_their_own_buttons(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.refunds, [{"order": order} for order in ("A1", "B2", "C3")], id="refunds")
    visit(page, "refunds")
    page.wait(f"{elements('.approval pre')}.length === 3")
    assert page.texts(".waits h2") == ["Waiting for approval of refund"] * 3
    press(page, "Approve", "B2")
    confirm(page, "Approve")
    page.wait(f"{elements('.approval')}.length === 2")
    press(page, "Deny", "C3")
    page.call("Input.insertText", text='too "late"')
    confirm(page, "Deny")
    press(page, "Deny", "A1")
    confirm(page, "Deny")
    assert run.result(timeout=30) == [(False, "The tool call was denied."), (True, ""), (False, 'too "late"')]
    page.sees("completed", ".title")
    assert not page.texts(".approval")


def test_a_request_that_a_fork_has_kept_is_approved(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.paid_refunds, id="forked-refunds")
    visit(page, run.id)
    press(page, "Approve", "A1")
    confirm(page, "Approve")
    page.sees("pay_back", ".name")
    eventually(lambda: any(each["name"] == "pay_back" for each in run.describe()["steps"]))
    fork = run.fork("pay_back", id="fork-of-refunds")
    visit(page, fork.id)
    page.sees(fork.id, "h1")
    press(page, "Approve", "B2")
    confirm(page, "Approve")
    fork.result(timeout=30)
    assert run.describe()["status"] == "running"


def test_the_arguments_of_an_approval_are_shown_exactly_and_as_text(node: BlockingNode, page: Browser) -> None:
    arguments = {"cents": 2**63 + 1, "note": runs.MARKUP * 5000, "to": "ann\u202e\u200b\x85\n\U000e0041"}
    node.start(runs.refunds.bind([arguments], f"a:{runs.MARKUP}\u202e"), id="exact")
    visit(page, "exact")
    page.click("Approve")
    shown = page.texts(".approval pre, dialog pre")
    assert [json.loads(each) for each in shown] == [arguments] * 2
    assert shown[0].isascii()
    assert page.texts("dialog h2") == [f"Approve a:{runs.MARKUP}\\u202e"]
    assert not page.texts("main img, main u, dialog img, dialog u")
    page.resize(360)
    assert page.evaluate("document.documentElement.scrollWidth <= document.documentElement.clientWidth")
    page.click("Close")


def test_a_call_cannot_be_approved_until_its_arguments_are_loaded(node: BlockingNode, page: Browser) -> None:
    node.start(runs.refunds, ["A1"], id="unloaded")
    failing = "(address, response) => address.includes('/checkpoints/') ? new Response('', { status: 503 }) : response"
    with responses(page, failing):
        visit(page, "unloaded")
        page.sees("The arguments cannot be shown: 503", ".approval")
        assert page.texts(".approval button") == ["Deny"]
    page.sees("A1", ".approval pre")
    assert page.texts(".approval button") == ["Approve", "Deny"]


def test_a_viewer_whose_tokens_are_masked_cannot_answer(node: BlockingNode, page: Browser) -> None:
    node.start(runs.refunds, ["A1"], id="masked")
    masking = "async (_, got) => new Response((await got.text()).replace(/awk_[\\w-]+/g, 'awk_****'), got)"
    with responses(page, masking):
        visit(page, "masked")
        page.sees("A1", ".approval pre")
        assert not page.texts(".approval button")


def test_a_dialog_keeps_its_reason_and_refuses_to_answer_a_withdrawn_request(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.withdrawal, id="withdrawn")
    visit(page, "withdrawn")
    press(page, "Deny", "A1")
    page.call("Input.insertText", text="not now")
    run.signal(runs.more, 1)
    page.sees("signal 'approval'", ".waits")
    page.wait("!document.querySelector('.approval')")
    assert len(page.texts(".waits li")) == 1
    assert page.evaluate("document.querySelector('dialog[open] [name=reason]').value") == "not now"
    page.click("Deny", "dialog button")
    page.sees("was withdrawn", ".answer[data-kind=refused]")
    page.click("Close")


def test_a_request_that_is_answered_during_a_pause_takes_no_other_answer(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.refunds, ["A1"], id="answered")
    visit(page, "answered")
    press(page, "Approve", "A1")
    eventually(lambda: len(run.describe()["waits"]) == 2)
    run.pause()
    page.sees("Paused", ".waits")
    (key,) = page.evaluate(f"{elements('.approval')}.map((each) => each.dataset.key)")
    answer(run, key.removeprefix("approval:"), False)
    page.wait("!document.querySelector('.approval')")
    page.click("Approve", "dialog button")
    # The browser logs the status 409, at which `sees` would fail.
    eventually(lambda: "already answered" in page.texts(".answer")[0] and page.complaints)
    assert ["409" in each["entry"]["text"] for each in page.complaints] == [True]
    page.complaints.clear()
    page.click("Close")


def test_a_request_that_expires_during_a_pause_has_no_buttons(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.refunds.bind(["A1"], timeout=3600), id="expired")
    visit(page, "expired")
    page.sees("expires in", ".approval")
    run.pause()
    page.sees("Paused", ".waits")
    assert page.texts(".approval")
    page.evaluate("{ const now = (window.realNow = Date.now); Date.now = () => now() + 3_600_000 }")
    try:
        page.wait("!document.querySelector('.approval')")
    finally:
        page.evaluate("void (Date.now = realNow)")


@pytest.mark.parametrize("verb", ["cancel", "terminate"])
def test_a_closed_run_has_no_approvals(node: BlockingNode, page: Browser, verb: str) -> None:
    run = node.start(runs.refunds, ["A1"], id=verb)
    visit(page, verb)
    page.sees("A1", ".approval pre")
    getattr(run, verb)()
    page.sees("Duration", ".facts")
    assert not page.texts(".approval")


def test_the_dialog_that_cancels_a_run_says_so_on_its_button(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.refunds, ["A1"], id="unwanted")
    visit(page, "unwanted")
    page.sees("A1", ".approval pre")
    page.click("Cancel")
    confirm(page, "Cancel the run")
    eventually(lambda: run.describe()["status"] == "cancelled")


def test_a_request_of_a_handler_is_approved(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.handled_refund, id="handled")
    update = run.start_update(runs.limit, 4100)
    visit(page, "handled")
    press(page, "Approve", "4100")
    confirm(page, "Approve")
    assert update.result(timeout=30) == 4100


def test_a_request_among_20000_events_is_fetched_once(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.long_talk, id="long")
    # This only waits for the events to be written, which is slow on a loaded machine.
    eventually(lambda: any(each["name"] == "more" for each in run.describe()["waits"]), seconds=150)
    visit(page, "long")
    page.sees("A1", ".approval pre")
    run.signal(runs.more, 1)
    page.sees("echo", ".name")
    assert len([path for path in requests if "/checkpoints/" in path or "/stream" in path]) == 1
    requests.clear()
    run.signal(runs.more, 2)
    page.sees("echo #1", ".name")
    assert all("after=" in path for path in requests if path != "/v1/workflows/long")


def test_a_difference_is_accepted_only_after_a_confirmation(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.shipment, id="shipment")
    eventually(lambda: run.describe()["waits"])
    run.pause()
    runs.deployed["step"] = "wrap"
    run.signal(runs.approval, "ann")
    run.resume()
    eventually(lambda: run.describe()["status"] == "paused")
    visit(page, "shipment")
    page.sees("starts step wrap#0", ".cause")
    page.click("Accept the change")
    page.sees("Accepting the change starts the call, which repeats its effect if it was only renamed.", "dialog")
    assert run.describe()["status"] == "paused"
    confirm(page, "Accept and resume")
    run.result(timeout=30)


def test_executions_link_to_each_other(node: BlockingNode, page: Browser) -> None:
    node.start(runs.countdown, 2, id="countdown").result()
    visit(page, "countdown")
    for link, left in ("Previous", 1), ("Previous", 2), ("Next", 1), ("Next", 0):
        page.click(link)
        page.sees(f"left {left}", ".name")


def test_a_long_run_is_followed_until_the_viewer_reads_a_row(node: BlockingNode, page: Browser) -> None:
    run = node.start(runs.batches, id="batches")
    run.signal(runs.more, 300)
    visit(page, "batches")
    page.click("Jump to end")
    page.sees("of 302 rows")
    run.signal(runs.more, 20)
    page.sees("174 to 323 of 323 rows")
    assert page.evaluate(f"{elements('.row')}.at(-1).getBoundingClientRect().bottom <= innerHeight")

    page.click("signal more #2")
    for key in "ArrowLeft", "ArrowUp", "ArrowRight":
        page.key(key)
    page.sees('"item ', ".more")
    place = "[document.activeElement.parentNode.innerText, document.activeElement.getBoundingClientRect().top]"
    before = page.evaluate(place)
    requests.clear()
    run.signal(runs.more, 20)
    page.sees("174 to 323 of 344 rows")
    assert page.evaluate(place) == before
    assert all("after=" in path for path in requests if "/history" in path)

    page.key("Home")
    page.sees("1 to 150 of")
    page.click("Show later rows")
    page.sees("1 to 300 of")
    page.click("", ".toolbar > input")
    page.call("Input.insertText", text="echo #277")
    page.sees("1 row", ".axis")
    page.click("echo #277")
    page.sees('"item 277"')


def test_a_run_that_cannot_be_loaded_does_not_show_the_previous_one(node: BlockingNode, page: Browser) -> None:
    for id in "before-outage", "during-outage":
        node.start(runs.ticker, 1, id=id).result()
    visit(page, "before-outage")
    with responses(page, "() => { throw new TypeError('Failed to fetch'); }"):
        page.evaluate("location.hash = '#/run/during-outage'")
        page.sees("Not updated since")
        page.wait("!document.querySelector('#content').innerText.includes('before-outage')")
    page.sees("during-outage", "h1")
