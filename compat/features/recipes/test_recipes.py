"""Each recipe of docs/guides/recipes.md passes with up to three clients, and fails with the bug that it is about.

`pytest compat/features/recipes --soak -k passes --durations=0` shows their times, with start and stop of the cluster.
"""

import re
import subprocess
from pathlib import Path

import pytest

from compat.clients.java.jvm import compiled
from compat.features.programs.pages import blocks
from compat.harness import kafka_jars
from klamm.testing import ApplicationError, Cluster, ControlError

pytestmark = pytest.mark.soak("runs each recipe with three clients, with and without its bug")

HERE = Path(__file__).parent
SOURCES = {
    "librdkafka": blocks(kafka_jars.ROOT / "docs/guides/recipes.md", "python"),
    "kafka-python": (HERE / "with_kafka_python.py").read_text("utf-8"),
}
BUGS = {
    "lost_response": (r"(idempotence\W+)True", r"\1False"),
    "death_at_a_record": (r"( +charge\(order.value.*\n)(.*\n.*commit.*\n)", r"\2\1"),
    "failed_commit": ("if order not in charges", "if True"),
    "moved_leader": (r'(acks\W+)"all"', r"\g<1>0"),
    "isolated_leader": (r"(acks\W+)-1", r"\g<1>1"),
    "frozen_broker": (r"list_topics\(timeout=0.2\)", "list_topics()"),
    "retention": ('"earliest"', '"latest"'),
    "transaction_timeout": (r"range\(3\)", "range(1)"),
    "poison_record": (r'producer.\w+\("dead-orders".*', "pass"),
    "released_record": (r"AcknowledgeType\.RELEASE", "AcknowledgeType.REJECT"),
}
"""A pattern in the source of the application in Python, and its replacement."""
SYMPTOMS = {
    "lost_response": r"\[tea, tea\]|more often than expected",
    "death_at_a_record": r"got 0|got \[tea\]",
    "failed_commit": r"\[tea, tea\]",
    "moved_leader": "has 1 of 2 committed records",
    "isolated_leader": r"got \[\]|has 0 of 1 expected|does not exist",
    "frozen_broker": "check_health is still running",
    "retention": r"\[tea, rice\]|has a lag of [12]",
    "transaction_timeout": r"got \[\]|has 0 of 1 expected|does not exist",
    "poison_record": r"got \[\]|has 0 of 1 expected|does not exist",
    "released_record": r"got \[\{oops, tea\]",
}
LACKING = {
    "librdkafka": set(),
    "kafka-python": {"frozen_broker", "released_record"},
    "java": {"frozen_broker"},
}
"""The recipes that a client lacks. Java and kafka-python have default timeouts. kafka-python has no share consumer."""
JAVA_CLUSTERS = {
    **{name: {"topics": ["orders", "dead-orders", "ledger"]} for name in BUGS},
    "moved_leader": {"brokers": 3, "topics": ["orders"]},
    "isolated_leader": {"brokers": 3, "topics": ["orders:1:3"], "config": {"replica.lag.time.max.ms": 60_000}},
}
NEEDS = {"java": [pytest.mark.needs("java", "javac", "mvn")]}
CASES = [
    pytest.param(client, recipe, marks=NEEDS.get(client, []))
    for client, lacking in LACKING.items()
    for recipe in BUGS
    if recipe not in lacking
]


def recipes_in(source):
    """Its tests by name. Their comparisons fail with the same words as in Java."""

    def check(actual, expected):
        shown = f"[{b', '.join(actual).decode()}]" if isinstance(actual, list) else actual
        assert actual == expected, f"got {shown}"

    scope = {"check": check}
    exec(re.sub(r"assert (.*) == (.*)", r"check(\1, \2)", source), scope)
    return {name.removeprefix("test_"): test for name, test in scope.items() if name.startswith("test_")}


@pytest.fixture(scope="module")
def java():
    classpath = kafka_jars.classpath(kafka_jars.KAFKA, compiled("Recipes", kafka_jars.KAFKA, HERE))
    command = [kafka_jars.program("java"), "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath, "Recipes"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            run(process, "poison_record", has_bug=False)  # loads the classes
            yield process
        finally:
            process.kill()


@pytest.fixture(scope="module", autouse=True)
def _imported():
    """The first cluster of a process takes longer."""
    Cluster(topics=["orders"]).start().stop()


@pytest.fixture
def client(request):
    """A source in Python, or the process of Java. Starting that is no part of a recipe's time."""
    return SOURCES.get(request.param) or request.getfixturevalue("java")


def run(client, recipe, *, has_bug):
    is_java = not isinstance(client, str)
    source = SOURCES["librdkafka"] if is_java else client
    if has_bug:
        source, count = re.subn(*BUGS[recipe], source)
        assert count == 1
    test = recipes_in(source)[recipe]
    arguments = test.pytestmark[0].kwargs if hasattr(test, "pytestmark") else {}
    with Cluster(**JAVA_CLUSTERS[recipe] if is_java else arguments, control=is_java) as cluster:
        if is_java:
            print(recipe, cluster.bootstrap_servers, cluster.control_url, has_bug, file=client.stdin, flush=True)
            while not (line := client.stdout.readline()).startswith("outcome: "):  # Kafka's client logs here, too
                assert line, "Java has ended"
            assert line == "outcome: passed\n", line
        else:
            try:
                test(cluster)
            finally:
                cluster.recover()  # as the pytest plugin does, so that hanging clients return


@pytest.mark.parametrize("name", SOURCES)
def test_no_recipe_is_missing_or_sleeps(name):
    assert recipes_in(SOURCES[name]).keys() == BUGS.keys() - LACKING[name]
    assert "sleep" not in SOURCES[name] + (HERE / "Recipes.java").read_text("utf-8")


@pytest.mark.parametrize(("client", "recipe"), CASES, indirect=["client"])
def test_passes(client, recipe):
    run(client, recipe, has_bug=False)


@pytest.mark.parametrize(("client", "recipe"), CASES, indirect=["client"])
def test_fails_with_its_bug(client, recipe, monkeypatch):
    # The plugin would fail this test for a rule that the bug avoids.
    monkeypatch.setattr("klamm.testing.hook.watchers", [])
    with pytest.raises((AssertionError, ControlError, ApplicationError), match=SYMPTOMS[recipe]):
        run(client, recipe, has_bug=True)
