"""`consume`, `copy` and the console give a filter's warnings in the same words, and stop at the right record."""

import json
import subprocess
import urllib.request
from urllib.parse import urlencode

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli import record_streams
from klamm.client.reading import Reader
from tests.cli.commands import KLAMM
from tests.console.running import running

ORDERS = [{"id": n, "status": "done" if n % 6 else "failed"} | ({} if n % 20 else {"error": "x"}) for n in range(60)]
WITH_SCHEMA_ID = {"base64": "AAAAAGN4eHh4eA=="}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with running(tmp_path_factory.mktemp("filters"), "--topic", "target") as console:
        yield console


@pytest.fixture
def console(node, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", node.ready["bootstrap_servers"])
    return node


@pytest.fixture
def topic(console, request):
    name = f"t{abs(hash(request.node.name))}"
    console.post("topics", name=name, partitions=2)
    return name


def fill(topic, values, partition=0):
    rows = [{"value": each if each is WITH_SCHEMA_ID else json.dumps(each), "partition": partition} for each in values]
    lines = "\n".join(map(json.dumps, rows))
    assert klamm("produce", topic, "--json", "--partitioner", "same", stdin=lines).status == 0


def said(done):
    return [line.removeprefix("klamm: ") for line in done.err.splitlines()]


@pytest.mark.parametrize("text", ["value.retried!=true", "value.error=null", "level=warn"])
def test_all_tools_use_the_same_words(console, topic, text):
    fill(topic, ORDERS)
    consumed = klamm("consume", topic, "--exit", "--group", topic, "--filter", text)
    copied = klamm("copy", topic, "target", "--json", "--filter", text)
    (warning,) = said(consumed)
    assert (consumed.status, copied.status) == (0, 0)
    assert json.loads(copied.out)["records"] == len(consumed.out.splitlines())
    assert said(copied) == json.loads(copied.out)["warnings"] == [warning]
    assert console.get("records", topic=topic, filter=text)["warnings"] == [warning]
    assert console.post("records/copy", topic=topic, to="target", filter=text, dry_run=True)["warnings"] == [warning]
    exported = console.ask(f"/api/export?{urlencode({'topic': topic, 'filter': text})}")
    assert exported.headers["Warning"] == f"299 klamm {json.dumps(warning)}"


def test_the_console_names_a_record_that_it_could_not_decode(console, topic):
    fill(topic, [{"id": 7}, WITH_SCHEMA_ID])
    warnings = console.get("records", topic=topic, filter="value.id=7")["warnings"]
    assert warnings == [f"the filter could not decode {topic}-0, offset 1"]


@pytest.mark.parametrize("text", ["value.stauts!=done", "-status=done"])
def test_a_mistaken_filter_changes_nothing(console, topic, text):
    fill(topic, ORDERS * 50)
    console.post("topics", name=(target := f"{topic}-copy"), partitions=1)
    consume = ["consume", topic, "--exit", "--group", topic, f"--filter={text}"]
    copy = ["copy", topic, target, f"--filter={text}"]
    for command in consume, copy, [*copy, "--dry-run"]:
        done = klamm(*command)
        assert done.status == 1 and "--allow filter" in done.err
    fields = {"topic": topic, "to": target, "filter": text}
    assert [each["kind"] for each in console.post("records/copy", **fields, dry_run=True)["findings"]] == ["filter"]
    assert console.refusal("records/copy", **fields, dry_run=False)[0] == 409
    assert klamm("consume", target, "--exit").out == ""
    assert len(klamm(*consume, "--allow", "filter").out.splitlines()) == 3000
    assert klamm(*copy, "--allow", "filter").status == 0
    assert console.post("records/copy", **fields, dry_run=False, allow=["filter"])["records"] == 3000


@pytest.mark.parametrize(
    ("values", "text", "status"),
    [
        (["sent", "open"] * 5, "spent", 0),
        (["cancelled", "open"] * 5, "canceled", 1),
        (["aB", "x7", "Qq"], "Ab", 0),
        (["FAILED", "DONE"], "failed", 1),
        (["inProgress", "done"] * 5, "inprogress", 1),
        (["in_progress", "done"] * 5, "in-progress", 1),
    ],
)
def test_a_similar_value_stops_a_copy_only_if_it_is_the_same_word(topic, values, text, status):
    fill(topic, [{"code": each} for each in values])
    done = klamm("copy", topic, "target", "--filter", f"value.code={text}")
    assert (done.status, values[0] in done.err) == (status, True)


def test_a_field_that_only_the_last_record_has_is_no_typo(topic):
    fill(topic, [*ORDERS * 50, {"state": "x", "statu": "y"}])
    assert klamm("consume", topic, "-e", "-g", topic, "-f", "%o", "--filter", "value.statu=y")[:2] == (0, "3000")
    assert klamm("copy", topic, "target", "--filter", "value.statu=y")[::2] == (0, "")


def test_a_groups_filter_is_also_judged_by_the_records_before_its_position(topic):
    command = ["consume", topic, "--exit", "--group", topic, "--filter", "value.status=failed"]
    for values in ORDERS, ["only this one is no object"]:
        fill(topic, values)
        assert klamm(*command).status == 0


def test_a_group_on_an_empty_topic_judges_its_filter_by_what_arrives(topic, monkeypatch):
    run = record_streams.RecordPrinter.run
    with monkeypatch.context() as patched:
        patched.setattr(record_streams.RecordPrinter, "run", lambda *given: fill(topic, ORDERS) or run(*given))
        done = klamm("consume", topic, "--exit", "--group", topic, "--filter", "value.stauts=failed")
    assert done.status == 1 and "--allow filter" in done.err
    assert len(klamm("consume", topic, "--exit", "--group", topic).out.splitlines()) == len(ORDERS)


def test_several_filters_must_all_match(topic):
    fill(topic, ORDERS)
    filters = ["--filter", "value.id<7 or value.id>50", "--filter", "value.status=failed or value.id=1"]
    assert klamm("consume", topic, "--exit", "--format", "%o ", *filters) == (0, "0 1 6 54 ", "")


@pytest.mark.parametrize(("route", "ready"), [("records/stream", b"done"), ("activity", b"ready")])
def test_a_live_stream_warns(console, topic, route, ready):
    query = urlencode({"topic": topic, "follow": 1, "filter": "value.stauts=done"})
    with urllib.request.urlopen(f"{console.root}/api/{route}?{query}", timeout=30) as stream:
        lines = (stream.readline() for _ in range(30))
        assert b"event: %s\n" % ready in lines
        fill(topic, ORDERS[:1])
        assert b"event: warnings\n" in lines
        assert b"similar name status" in next(lines)


def test_a_consumer_without_an_end_warns_while_it_runs(topic):
    fill(topic, ORDERS)
    command = [*KLAMM, "consume", topic, "--from-beginning", "--idle", "20", "--filter", "value.stauts=done"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert "similar name status" in process.stderr.readline()
        process.terminate()
    assert process.returncode != 0  # it had not reached its idle time


def test_a_group_resumes_after_the_last_printed_match(topic):
    fill(topic, [*ORDERS[:13], WITH_SCHEMA_ID])
    fill(topic, ORDERS[:3], partition=1)
    command = ["consume", topic, "--exit", "--group", topic, "--format", "%p/%o ", "--registry", ""]
    first = klamm(*command, "--filter", "value.status=failed offset>0", "-n", "1")
    assert first == (0, "0/6 ", "")
    rest = klamm(*command, "-n", "2").out.split() + klamm(*command).out.split()
    assert [each for each in rest if each.startswith("0/")] == [f"0/{offset}" for offset in range(7, 14)]


def test_a_limited_copy_names_the_records_that_it_has_left(topic):
    fill(topic, [*ORDERS[:13], WITH_SCHEMA_ID])
    result = json.loads(klamm("copy", topic, "target", "--json", "--filter", "failed", "-n", "2").out)
    assert (result["records"], result["remaining_offsets"], result["error"]) == (2, "0:7-13", None)


@pytest.mark.parametrize("command", ["consume {} --exit", "copy {} target"])
def test_the_first_match_needs_no_more_reads_than_all_matches(topic, command, monkeypatch):
    fill(topic, [*ORDERS * 10, "needle"])
    reads, read = [], Reader.read
    monkeypatch.setattr(Reader, "read", lambda *given, **named: reads.append(1) or read(*given, **named))
    words = [*command.format(topic).split(), "--filter", "needle"]
    klamm(*words)
    for_all = len(reads)
    assert klamm(*words, "-n", "1").status == 0
    assert 0 < len(reads) - for_all <= for_all


@pytest.mark.parametrize("end", [[b"\n"], [b"\r\n"], [b"\r", b"\n"], []])
def test_the_limit_of_a_line_is_exact(end, monkeypatch):
    monkeypatch.setattr(record_streams, "_LINE_BYTES_MAX", 10)

    def split(last):
        return list(record_streams.split_lines([b"x" * 9, last + b"".join(end[:1]), *end[1:]]))

    assert split(b"x") == [[b"x" * 10]]
    with pytest.raises(ValueError, match="line 1 is longer"):
        split(b"xx")
