"""A result is the same as on a healthy cluster, or the command says why not and fails, within the timeout."""

import argparse
import inspect
import json
import re

import pytest

from klamm.cli import main
from klamm.cli.kafka_tools import TOOLS
from klamm.console import api
from tests.cli.completeness.readings import NOT_READING, READINGS, ROUTES
from tests.cli.completeness.troubles import (
    CRASH,
    FALSE_WARNING,
    LATE,
    ONLY_WARNS,
    SAME,
    SAYS_SO,
    SILENT,
    Result,
    Trouble,
    judge,
    open_shop,
    verdict,
)

INTERNAL_TOPICS = ["__consumer_offsets", "__share_group_state", "__transaction_state", "_schemas"]
TROUBLES = [
    *(Trouble(action, broker) for action in ("stop", "pause") for broker in (1, 2, 3)),
    *(Trouble("stop", 3, offline=topic) for topic in ["orders", *INTERNAL_TOPICS]),
    Trouble("pause", 3, is_fenced=False),
]
LANDING = [
    ("stop 1", True),  # other brokers take over, so only the readings about brokers may warn
    ("orders offline", True),
    ("__consumer_offsets offline", False),
    ("__share_group_state offline", False),
]
DENIED = r"(?i)authorization.failed|not authorized|needs (the right to )?[A-Z_]+ on"
USER_SPECIFIC = r'(?m:^_schemas\n)|"user":"[^"]*"'
"""Kafka hides the topic `_schemas` from an ordinary user, and the console's page of ACLs names the user."""


def case(trouble, is_admin):
    marks = []
    if trouble.offline == "_schemas" or not trouble.is_fenced:
        reason = "the brokers wait for their own timeouts in many of the readings"
        marks = [pytest.mark.soak(reason), pytest.mark.timeout(900)]
    elif (str(trouble), is_admin) not in LANDING:
        marks = [pytest.mark.only_in_all("other cases run the same readings, with another broker, topic or user")]
    return pytest.param(trouble, is_admin, id=f"{trouble}, {'admin' if is_admin else 'ordinary user'}", marks=marks)


@pytest.fixture
def shop(tmp_path):
    with open_shop(tmp_path) as opened:
        yield opened


@pytest.mark.parametrize(
    ("trouble", "is_admin"), [case(trouble, is_admin) for trouble in TROUBLES for is_admin in (True, False)]
)
def test_results_after_a_failure(shop, trouble, is_admin):
    wrong = {}
    for reading, (outcome, result) in judge(shop, trouble, READINGS, is_admin=is_admin).items():
        if outcome not in (SAME, SAYS_SO):
            wrong[reading.line] = outcome, result
        elif reading.is_about_brokers and not result.complaint and trouble.is_fenced:
            wrong[reading.line] = "does not say that a broker is missing", result
    assert not wrong
    if trouble.offline == "orders" and is_admin:  # a test of its own would have to start another cluster
        check_that_each_gap_is_named_once_and_only_where_it_matters(shop)


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (Result("a", "orders-1 has no leader\nstatus 1"), SAYS_SO),
        (Result("a", "orders-1 has no leader"), ONLY_WARNS),
        (Result("a", "something else"), SILENT),
        (Result("a\nb", "something else"), FALSE_WARNING),
        (Result("a", "orders-1 has no leader\nstatus 500"), CRASH),
        (Result("a", "Traceback (most recent call last):\nKafkaError: orders-1 has no leader"), CRASH),
        (Result("a", "orders-1 has no leader", timeouts=2), LATE),
    ],
)
def test_the_judge_accepts_only_a_timely_complaint_about_the_failure(result, expected):
    assert verdict(READINGS[0], Result("a\nb", ""), result, Trouble("stop", 3, "orders").cause) == expected


@pytest.mark.parametrize("output", ["a", "a\nb"])
def test_the_judge_accepts_no_mere_warning_from_the_console(output):
    result = Result(output, "orders-1 has no leader")
    assert verdict(ROUTES[0], Result("a\nb", ""), result, Trouble("stop", 3, "orders").cause) == ONLY_WARNS


def check_that_each_gap_is_named_once_and_only_where_it_matters(shop):
    """Check some exact warnings after broker 3 has taken partitions of orders offline."""
    assert shop.command("groups describe workers", "admin").complaint == (
        "klamm: the offsets of group workers in orders-1, orders-2 cannot be read "
        "(LEADER_NOT_AVAILABLE: orders-1 has no leader)\n"
        "klamm: the result is incomplete. To go on anyway: --allow incomplete\nstatus 1"
    )
    assert "status" not in shop.command("groups describe workers --allow incomplete", "admin").complaint
    refused, allowed = (shop.route(f"/api/records?topic=orders{allow}", "admin") for allow in ("", "&allow=incomplete"))
    assert refused.complaint.endswith("status 503") and "status" not in allowed.complaint
    assert json.loads(refused.output)["records"] == json.loads(allowed.output)["records"] != []
    describe = "kafka-configs --describe --entity-type brokers --entity-name"
    assert shop.command(f"{describe} 77", "admin").complaint == ""
    assert shop.command(f"{describe} 3", "admin").complaint == "klamm: broker 3 is down, and left out"


def test_an_ordinary_user_gets_the_same_result_or_an_error_and_nothing_hidden(shop, tmp_path):
    hidden = {"type": "record", "name": "Pay", "fields": [{"name": "bonus_cents", "type": "int"}]}
    commands = [reading for reading in READINGS if not reading.is_route]
    routes = [reading for reading in READINGS if reading.is_route]
    # An administrator of the commands would see the hidden topic and group. The console shows their names to all users.
    expected = {reading: shop.read(reading, is_admin=True) for reading in commands}
    shop.rewind_reader()
    shop.cluster.create_topic("salaries")
    (tmp_path / "pay.avsc").write_text(json.dumps(hidden))
    shop.change(f"schemas register salaries-value {tmp_path / 'pay.avsc'} --registry {{registry}}")
    shop.cluster.seek("payroll", "salaries", to=0)
    expected |= {reading: shop.read(reading, is_admin=True) for reading in routes}

    for reading in READINGS:
        result = shop.read(reading, is_admin=False)
        assert not re.search("bonus_cents" if reading.is_route else "salaries|payroll", str(result)), reading
        masked = reading._replace(volatile="|".join(filter(None, [reading.volatile, USER_SPECIFIC])))
        assert verdict(masked, expected[reading], result, DENIED) in (SAME, SAYS_SO), (reading, result)
    for path in "/api/topic/schemas?name=salaries", "/api/live?watch=/api/topic/schemas%3Fname%3Dsalaries":
        assert "bonus_cents" in shop.route(path, "admin").output
        assert "needs the right to READ on TOPIC _schemas" in shop.route(path, "bob").complaint
    assert "needs DESCRIBE_CONFIGS on the cluster" in shop.command("schemas list --registry auto", "alice").complaint
    shop.change("acls create --allow-principal bob --topic _schemas --operation read")
    assert "bonus_cents" in shop.route("/api/topic/schemas?name=salaries", "bob").output


def subcommands_of(name):
    def choices(parser):
        actions = [action for action in parser._actions if isinstance(action, argparse._SubParsersAction)]
        return actions[0].choices if actions else {}

    return {parser.prog.removeprefix("klamm ") for parser in choices(choices(main.parser(name))[name]).values()}


def test_every_command_and_route_is_judged_or_known_not_to_read():
    exempt = {name for names in NOT_READING.values() for name in names}
    names = {*TOOLS, *re.findall(r'"(/api/[a-z/]+)"', inspect.getsource(api))}
    for command in main.COMMANDS:
        names |= {command} if command in exempt else subcommands_of(command) or {command}
    judged = {name for name in names if any(re.match(f"{name}($|[ ?])", reading.line) for reading in READINGS)}
    assert names - judged == exempt
