"""The timeline of a run, and the page that draws it."""

import re
from types import SimpleNamespace

import pytest

from klamm.control.tracking.timeline import Event
from klamm.explore.history import add_event
from klamm.explore.html import page
from klamm.explore.items import Attempt
from klamm.explore.outputs import Expectation
from klamm.explore.processes import Exit
from klamm.explore.relay import Exchange
from klamm.explore.steps import Step, steps_of
from klamm.testing import Cluster
from tests.explore.examples import BILLING, record

ITEMS = ["900001", "900002", "900003"]
EXPECTATION = Expectation([{"invoices": [*map(record, ITEMS)]}] * 2, ITEMS)


@pytest.fixture
def run():
    with Cluster(topics=["orders"]) as cluster:
        yield SimpleNamespace(
            cluster=cluster,
            behaviour=BILLING,
            judged_ms=0,
            relays={},
            processes=SimpleNamespace(exits=[], is_crash_looping=False),
            feed=SimpleNamespace(attempts=[]),
            rules=SimpleNamespace(by_id={}),
            observer=SimpleNamespace(records_of=lambda topic: []),
        )


def test_a_crash_loop_is_marked_at_its_first_exit_with_the_exception_but_no_secret(run):
    run.cluster.produce("orders", key="ann", value="a record of the test: hunter2")
    run.cluster.produce("orders", key="klamm-explore", value=None)
    for _ in range(3):
        run.cluster.note("klamm starts the application")
        add_event(run.cluster, Event.EXITED, "it has exited")
        run.processes.exits.append(
            Exit("application", "status 1", ["  File app.py", "KeyError: password=hunter2"], True)
        )
    run.processes.is_crash_looping = True
    steps = steps_of(run, "stuck", [], EXPECTATION)
    assert [(each.text, each.lane, each.is_fault) for each in steps[:4]] == [
        ("records arrive in orders", "input", False),
        ("klamm writes a record without a value to orders", "input", True),
        ("klamm starts the application", "application", False),
        ("it has exited: KeyError: password=<hidden>", "application", True),
    ]
    assert [index for index, each in enumerate(steps) if each.decisive] == [3]


def test_the_acknowledgement_of_the_first_lost_item_is_marked_however_long_the_run_is(run):
    run.feed.attempts = [Attempt(1, ITEMS[0], "refused"), Attempt(2, ITEMS[0], "")]
    run.feed.attempts += [Attempt(9000, ITEMS[1], ""), Attempt(9001, ITEMS[2], "")]
    polls = [Exchange(at, at if at % 4 else None, b"hunter2") for at in range(3, 4000)]
    run.relays = {"db": SimpleNamespace(exchanges=lambda: polls)}
    steps = steps_of(run, "lost", [record(ITEMS[2]), record(ITEMS[1])], EXPECTATION)
    assert [(each.seconds, each.text) for each in steps if each.decisive] == [
        (8.999, "the application acknowledges item 900002")
    ]
    assert len(steps) == 300 and steps[0].is_routine
    assert steps[-3].text == "the application sends a request to db (3 times)"


def summary(steps, text="text"):
    run = {"fault": text, "verdict": "lost", "effect": text}
    finding = run | {"action": text, "advice": text, "replay": text, "output": [text], "is_failure": True}
    finding |= {"records": [{"topic": text, "key": text, "value": {text: text}}], "is_accepted": False}
    return {
        "inputs": [text], "outputs": [text], "notes": [text], "observations": [{"text": text}], "tested": text,
        "findings": [finding | {"timeline": [each._asdict() for each in steps]}],
        "runs": [run, run | {"verdict": "passed"}],
        "gaps": [{"subject": text, "reason": text, "remedy": text, "is_accepted": False}],
    }  # fmt: skip


def test_all_text_is_escaped():
    def tags(text):
        steps = [Step(0, text, "input", "to", decisive=text), Step(1, text, is_routine=True)]
        return re.findall("<[^>]*>", page(summary(steps, text)))

    assert tags("</pre><img src=x>") == tags("text")


def test_the_gaps_come_before_the_findings():
    assert re.findall("<h2>(.*?)</h2>", page(summary([]))) == [
        "2 faults: 1 lost, 1 passed", "Tested", "Not tested", "Findings",
    ]  # fmt: skip


def test_only_the_steps_around_the_fault_and_the_decisive_one_are_shown_at_first():
    steps = [Step(at, f"step {at}", "output", "to", is_routine=at == 9) for at in range(40)]
    steps[10] = steps[38] = Step(10, "the kill", "dependency", is_fault=True)
    steps[30] = Step(30, "the commit", "input", "to", decisive="It passes the record.")
    html = page(summary(steps))
    rows = re.findall(r'<div class="row(.*?)"><time>.*<div class=(\w+) .*?>(.*?)</div>', html)
    assert len(rows) == len(steps)
    shown = [index for index, (classes, _, _) in enumerate(rows) if "minor" not in classes]
    assert shown == [5, 6, 7, 8, 10, 11, 12, 26, 27, 28, 29, 30, 31, 32]
    assert rows[10] == (" fault", "box", "the kill") and rows[11] == ("", "right", "step 11")
    assert rows[30] == (" decisive", "left", "the commit")
    assert re.findall(r"(\d+) more events", html) == ["5", "13", "7"]
    assert re.findall(r'">(\w+)<small>', html) == ["Input", "Application", "Dependencies", "Output"]
