"""Runs each check that the manual recommends against a correct application, and against each bug that it is meant for.

It runs with default settings, so a warning counts as a pass. `python -m tests.testing.judge.matrix` prints the wrong
cells, and takes a regular expression to select some.
"""

import re
import sys
import warnings
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from klamm.testing import Cluster, ControlError, KlammWarning
from tests.testing.judge import shop

ORDER = '{"cups": 2}'
TIMINGS = ("early", "queued", "late")
INPUTS = ("produce", "HTTP", "declared", "produce, with reference data", "HTTP, with unused reference data")
UNREAD = ("reads another topic", "starts at latest", "ends")
"""The bugs with which the application does not handle the order at all."""
NEVER_S = 0.5
"""The timeout of a wait that a bug keeps from returning."""


class Cell(NamedTuple):
    check: str
    bug: str
    timing: str
    input: str

    def __str__(self):
        return "; ".join(part or "correct" for part in self)


class Scene(NamedTuple):
    """What a check works with. `post` sends an order over HTTP."""

    cluster: Cluster
    cell: Cell
    post: object

    def wait_for_lag(self):
        """Wait as the guide does. It names the topic if the test has not written the input with `produce`."""
        topic = None if self.cell.input.startswith("produce") else "orders"
        is_endless = self.cell.bug in ("ends", "reads another topic")
        if self.cell.bug == "reads another topic":  # so that the timeout can name the cause
            self.cluster.wait(group="billing", timeout=60)
        self.cluster.wait(group="billing", lag=0, topic=topic, timeout=NEVER_S if is_endless else 60)

    def expect(self, topic, records, **arguments):
        """Expect as the guide does, but do not wait long for what a bug keeps from happening."""
        is_endless = self.cell.bug in (*UNREAD, "no invoice")
        if self.cell.bug == "starts at latest":  # so that the timeout can name the cause
            self.cluster.wait(group="billing", timeout=60)
        self.cluster.expect(topic, records, timeout=NEVER_S if is_endless else 60, **arguments)

    def hold(self, **arguments):
        """Hold a check. It fails as soon as a late record arrives, so that case can allow for a slow machine."""
        is_due = self.cell.timing == "late" and self.cell.bug in ("dead letter", "duplicate")
        self.cluster.wait(**arguments, during="60s" if is_due else "0.3s")


def expect_no_dead_letter(scene):
    scene.expect("orders-dlq", [])


def expect_one_invoice(scene):
    scene.expect("invoices", [{"value": {"type": "invoice", "cups": 2}}])
    scene.expect("orders-dlq", [])


def expect_poison_later(send, scene):
    """The test goes on after the check, and causes a dead letter on purpose."""
    scene.expect("orders-dlq", [])
    send(scene, "{oops")
    scene.expect("orders-dlq", [{"value": "{oops"}])


def no_dead_letter(scene):
    scene.wait_for_lag()
    scene.hold(topic="orders-dlq", max_records=0)


def no_dead_letter_at_once(scene):
    scene.wait_for_lag()
    scene.cluster.wait(topic="orders-dlq", max_records=0)


def no_records(scene):
    scene.wait_for_lag()
    assert scene.cluster.records("orders-dlq") == []


def one_invoice(scene):
    scene.wait_for_lag()
    scene.hold(topic="invoices", records=1, max_records=1, timeout=NEVER_S if scene.cell.bug == "no invoice" else 60)


def no_refund(scene):
    scene.wait_for_lag()
    assert scene.cluster.records("invoices", where={"value": {"type": "refund"}}, count=0) == []


def no_dead_letter_and_own_consumer(scene):
    """The test reads its input back with its own consumer, which must not count as the application's."""
    assert shop.read_one(scene.cluster.client_config, "orders") == ORDER.encode()
    no_dead_letter_at_once(scene)


def dead_letter_only_for_poison(send, scene):
    """The test goes on after the check, and causes a dead letter on purpose."""
    no_dead_letter_at_once(scene)
    send(scene, "{oops")
    scene.wait_for_lag()


def dead_letter_that_the_test_reads(scene):
    scene.cluster.wait(topic="orders-dlq", max_records=0)
    scene.post("{oops")
    assert shop.read_one(scene.cluster.client_config, "orders-dlq") == b"{oops"


def share_group_has_no_lag(scene):
    scene.wait_for_lag()


AT_ONCE = ("early", "queued")
"""The timings that a check without `during` is meant for."""
CHECKS = {
    # name: the test's code, the timings and the bugs that it is meant for
    "expect no dead letter": (expect_no_dead_letter, TIMINGS, ["dead letter", "dead letter in -dlt", *UNREAD]),
    "expect one invoice": (expect_one_invoice, TIMINGS, ["duplicate", "refund", "no invoice", "dead letter", *UNREAD]),
    "expect poison by produce": (
        partial(expect_poison_later, lambda scene, order: scene.cluster.produce("orders", order)),
        ["early"],
        [],
    ),
    "expect poison by HTTP": (partial(expect_poison_later, lambda scene, order: scene.post(order)), ["early"], []),
    "expect in a share group": (expect_no_dead_letter, ["early"], ["always fails"]),
    "no dead letter": (no_dead_letter, TIMINGS, ["dead letter", "dead letter in -dlt", *UNREAD]),
    "no dead letter, at once": (no_dead_letter_at_once, AT_ONCE, ["dead letter", "dead letter in -dlt", *UNREAD]),
    "no records": (no_records, ["early"], ["dead letter", *UNREAD]),
    "one invoice": (one_invoice, TIMINGS, ["duplicate", "no invoice"]),
    "no refund": (no_refund, ["early"], ["refund", *UNREAD]),
    "own consumer reads the input": (no_dead_letter_and_own_consumer, AT_ONCE, ["dead letter", "starts at latest"]),
    "then poison by produce": (
        partial(dead_letter_only_for_poison, lambda scene, order: scene.cluster.produce("orders", order)),
        AT_ONCE,
        [],
    ),
    "then poison by HTTP": (partial(dead_letter_only_for_poison, lambda scene, order: scene.post(order)), AT_ONCE, []),
    "own consumer reads the dead letter": (dead_letter_that_the_test_reads, ["early", "late"], []),
    "share group": (share_group_has_no_lag, ["early"], ["always fails"]),
}


def _is_possible(cell):
    if cell.bug in (*UNREAD, "no invoice"):  # the application writes nothing, so it has no timing
        return cell.timing == "early"
    # A test cannot wait for an invoice that stays in the queue until the application stops.
    return not (cell.check.endswith("one invoice") and cell.timing == "queued" and not cell.bug)


CELLS = [
    cell
    for check, (_, timings, bugs) in CHECKS.items()
    for bug in ["", *bugs]
    for timing in timings
    for source in INPUTS
    if _is_possible(cell := Cell(check, bug, timing, source))
]


def _run(cell):
    topics = {"orders": {"records": [ORDER] * (cell.input == "declared")}, "invoices": 1, "refunds": 1, "prices": 1}
    if cell.bug != "dead letter in -dlt":  # a name that exists is no mistake
        topics["orders-dlq"] = 1
    is_shared = cell.check.endswith("share group")
    groups = {"billing": {"config": {"share.auto.offset.reset": "earliest"}}} if is_shared else {}
    with Cluster(topics=topics, groups=groups) as cluster, ExitStack() as stack:
        config = cluster.client_config
        post = stack.enter_context(shop.order_form(config))
        if "reference data" in cell.input:
            cluster.produce("prices", "350")
        if cell.input.startswith("produce"):
            cluster.produce("orders", ORDER)
        elif cell.input.startswith("HTTP"):
            post(ORDER)
        if is_shared:
            cluster.run(shop.worker, config, cell.bug)
        else:
            reads_prices = cell.input == "produce, with reference data"
            cluster.run(partial(shop.billing, config, cell.bug, cell.timing, reads_prices=reads_prices))
        CHECKS[cell.check][0](Scene(cluster, cell, post))


def failure(cell):
    """Return why a cell's test fails, or ""."""
    with warnings.catch_warnings(action="ignore", category=KlammWarning):
        try:
            _run(cell)
        except (ControlError, AssertionError) as error:
            return str(error) or "the test's assertion"
    return ""


if __name__ == "__main__":
    chosen, wrong = [each for each in CELLS if re.search("".join(sys.argv[1:]), str(each))], 0
    for each in chosen:
        if bool(reason := failure(each)) != bool(each.bug):
            wrong += 1
            print(f"{each}: {reason or 'passes'}", flush=True)
    print(f"{wrong} of {len(chosen)} cells are wrong; {sum(bool(each.bug) for each in chosen)} cells have a bug")
