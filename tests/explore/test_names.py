"""A topic whose name changes from run to run gets a stable name."""

import pytest

from klamm.explore.clean_runs import CleanRun, combine
from klamm.explore.names import Names, naming_of, topics_in_order
from klamm.explore.options import Options
from klamm.testing import Cluster
from tests.explore.examples import BILLING, record


@pytest.mark.parametrize(
    ("first", "second", "changing"),
    [
        (["orders", "invoices"], ["invoices", "orders"], []),
        (["audit", "in-3f9a", "out-3f9a"], ["in-77b1", "audit", "out-77b1"], ["in-*", "out-*"]),
        (["orders-3f9a", "invoices-3f9a"], ["invoices-77b1", "orders-77b1"], ["orders-*", "invoices-*"]),
        (["test-3f9a", "test-0c2d"], ["test-3f11", "test-9e9e"], ["test-*", "test-*2"]),
        (["3f9a", "0c2d"], ["77b1", "9e9e"], ["*", "*2"]),
        (["in.20260105.a1"], ["in.20260105.b2"], ["in.*"]),  # tomorrow's replay must have the same name
        (["orders-3f9a"], ["orders-77b1", "dead-77b1"], []),
    ],
)  # fmt: skip
def test_the_stable_name_is_the_part_that_two_runs_share(first, second, changing):
    assert [*naming_of(first, second).changing] == changing


def test_a_topic_is_unknown_until_it_appears_and_may_do_so_out_of_order():
    names = Names(naming_of(["audit", "orders-a1", "orders-dead-a1"], ["audit", "orders-b2", "orders-dead-b2"]))
    assert (names.actual("orders-*"), names.actual("audit")) == (None, "audit")
    names.add(["audit", "other", "orders-dead-c3"])
    assert (names.actual("orders-*"), names.actual("orders-dead-*")) == (None, "orders-dead-c3")
    names.add(["audit", "other", "orders-dead-c3", "orders-c3", "orders-d4"])
    assert [names.stable(each) for each in ("orders-c3", "orders-d4", "other")] == ["orders-*", "orders-d4", "other"]


def test_clean_runs_with_other_names_have_one_behaviour_and_one_output():
    def clean_run(suffix):
        behaviour = BILLING.renamed(lambda topic: f"{topic}-{suffix}")
        output = {f"invoices-{suffix}": [record(order, f"invoices-{suffix}") for order in (1, 2)]}
        return CleanRun(behaviour, output, [f"orders-{suffix}", f"invoices-{suffix}"], [], [])

    behaviour, expectation = combine([clean_run("a1"), clean_run("b2")], Options())
    assert (behaviour.inputs, behaviour.groups) == (["orders-*"], {"billing": ["orders-*"]})
    assert expectation.compare({"invoices-*": [record(1, "invoices-*")]}).missing == [record(2, "invoices-*")]


def test_topics_are_in_the_order_of_their_first_use():
    with Cluster() as cluster:
        for topic in "zebra", "ant", "mole", "ant":
            cluster.produce(topic, value="1")
        assert topics_in_order(cluster) == ["zebra", "ant", "mole"]
