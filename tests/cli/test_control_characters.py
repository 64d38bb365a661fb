"""Text from clients stays text in logs, reports and on a terminal, and data in a pipe stays exact."""

import io
import json
import logging
import unicodedata
from contextlib import redirect_stderr, redirect_stdout

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli.main import main
from klamm.launch.logs import configure
from klamm.system.plain_text import plain
from klamm.testing import Cluster

NAME = "shop\x1b[2J\r\x9b\x07\u202e\u2066\u2028\nFORGED"
SHOWN = r"shop\u001b[2J\u000d\u009b\u0007\u202e\u2066\u2028"


def assert_harmless(text, *, may_break_lines=False):
    assert "shop" in text
    for character in set(text) - {"\n", "\t"}:
        assert unicodedata.category(character) not in ("Cc", "Cf", "Zl", "Zp"), text
    assert may_break_lines or "\nFORGED" not in text


class Terminal(io.StringIO):
    def isatty(self):
        return True


def on_terminal(*arguments):
    terminal = Terminal()
    with redirect_stdout(terminal), redirect_stderr(io.StringIO()):
        main(arguments)
    return terminal.getvalue()


def use_name(cluster):
    cluster.create_topic("t")
    cluster.produce("t", [NAME])
    assert klamm("consume", "t", "--exit", "--group", NAME, "-b", cluster.bootstrap_servers).status == 0


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return tmp_path_factory.mktemp("data")


@pytest.fixture(scope="module")
def cluster(data):
    with Cluster(data_dir=data) as cluster:
        use_name(cluster)
        yield cluster


def logged(form, log):
    with redirect_stderr(io.StringIO()) as stream:
        configure(form, "info")
        log(logging.getLogger("klamm.test"))
    return stream.getvalue()


def test_a_log_message_is_one_line():
    text = logged("text", lambda log: log.info("group %s is empty", NAME))
    assert_harmless(text)
    assert text.endswith(rf" group {SHOWN}\u000aFORGED is empty" + "\n")


def test_the_json_log_has_the_exact_name():
    text = logged("json", lambda log: log.info("%s", NAME))
    assert_harmless(text)
    assert json.loads(text)["message"] == NAME


def test_a_traceback_and_a_message_without_arguments_keep_their_lines():
    def fail(log):
        try:
            raise ValueError(NAME)
        except ValueError:
            log.exception("first\nsecond")

    text = logged("text", fail)
    assert_harmless(text)
    assert "first\n  second\nTraceback (most recent call last):\n  File " in text
    assert text.endswith(f"\nValueError: {SHOWN}\n  FORGED\n")


def test_the_log_of_a_cluster_in_a_test(caplog):
    caplog.set_level(logging.INFO, "klamm")
    with Cluster(process=False) as cluster:
        use_name(cluster)
    assert_harmless(caplog.text)


def test_a_report(cluster):
    report = cluster.report()
    assert_harmless(report["text"])
    assert NAME in [row["group"] for row in report["groups"]]


@pytest.mark.parametrize("command", ["groups list", "groups list --json", "kafka-consumer-groups --list"])
def test_a_command_on_a_terminal(cluster, command):
    text = on_terminal(*command.split(), "-b", cluster.bootstrap_servers)
    assert_harmless(text, may_break_lines=command.startswith("kafka-"))


def test_kafkas_tool_writes_the_exact_name_to_a_pipe(cluster):
    assert klamm("kafka-consumer-groups", "--list", "-b", cluster.bootstrap_servers).out == f"{NAME}\n"


def test_a_dump(cluster, data):
    (segment,) = data.glob("**/t-0/*.log")
    dump = "log", "dump", "--print-data-log", str(segment)
    assert_harmless(klamm(*dump).out)
    shown, piped = on_terminal(*dump, "--json"), klamm(*dump, "--json").out
    assert_harmless(shown)
    assert "\u202e" in piped
    assert [*map(json.loads, shown.split("\n")[:-1])] == [*map(json.loads, piped.split("\n")[:-1])]


def test_the_proxys_lines(tmp_path):
    request = {"api": "Fetch", "version": 4, "correlation_id": 1, "client_id": NAME, "size_bytes": 9}
    rows = [
        {"klamm_trace": 1, "began_ms": 0, "to": "a:1"},
        {"at_ms": 0, "connection": 1, "event": "open", "to": "a:1"},
        {"at_ms": 0, "connection": 1, "event": "request", **request},
    ]
    (tmp_path / "trace").write_text("\n".join(map(json.dumps, rows)))
    assert_harmless(klamm("proxy", "show", str(tmp_path / "trace")).out)


def test_an_error_at_startup():
    assert_harmless(klamm("start", "--memory", "--config", NAME).err, may_break_lines=True)


def test_ordinary_text_is_unchanged():
    text = "Köln 東京 שלום 👩\u200d💻 C:\\new"
    assert plain(text) == text
