"""The line of a crashed command's output that the report quotes."""

import sys

import pytest

from klamm.control.tracking.crash_output import quote
from klamm.testing import ApplicationError, Cluster, ControlError

TRACEBACK = 'Traceback (most recent call last):\n  File "app.py", line 5, in <module>\n    main()\n'
OUTPUTS = {
    "app.Fenced: old epoch": f"{TRACEBACK}app.Fenced: old epoch\nERROR:asyncio:Unclosed\nproducer: <Producer>",
    "KeyError: 2": f"{TRACEBACK}OSError: 1\n\nDuring handling of the above exception:\n\n{TRACEBACK}KeyError: 2",
    "OSError: real": f"{TRACEBACK}OSError: real\nException ignored in: <function>\n{TRACEBACK}RuntimeError: closed",
    "ValueError: inner": '  +-+--- 1 ---\n    |   File "a.py", line 1\n    |     f()\n    | ValueError: inner\n    +--',
    "NoCodec: snappy": "/app.js:1\n  ^\n\nNoCodec: snappy\n    at f (/app.js:1:1) {\n  code: 33\n}\n\nNode.js v20",
    "Error: closed": "Retries\n    at f (/a.js:1:1) {\n  [cause]: Error: closed\n      at g (/a.js:2:1)\n}",
    "Error: bad config": "Error: bad config\nhint: read it\n    at f (/a.js:1:1)\nEmitted 'error' at:\n    at g (b)",
    "a.ConfigException: no servers": 'Exception in thread "main" a.KafkaException: failed\n\tat a.B.c(B.java:1)\n'
    "Caused by: a.ConfigException: no servers\n\tat a.B.d(B.java:2)\n\t... 3 more",
    "panic: no brokers": "panic: no brokers\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:5 +0x1\nexit status 2",
}


@pytest.mark.parametrize("error", OUTPUTS)
def test_the_exception_line_is_quoted(error):
    assert quote(f"starting\n{OUTPUTS[error]}\n") == f"The last error in its output: {error}"


def test_without_a_trace_the_last_line_is_quoted():
    assert quote("config: none\nusage: app TOPIC\n\n") == "Its last output: usage: app TOPIC"


def test_the_error_is_found_above_the_lines_that_a_crash_shows():
    program = "pass\nprint('a.Refused: token=LEAK' + '\\n at a.B.c(B.java:1)' * 100)\nraise SystemExit(3)"
    with Cluster() as cluster:
        with pytest.raises(ApplicationError):
            cluster.run([sys.executable, "-c", program]).wait(60)
        (cause,) = cluster.report()["causes"]
    assert cause.endswith(
        "...` has crashed: the command has exited with status 3. "
        "The last error in its output: a.Refused: token=<hidden>"
    )


def test_a_note_quotes_its_output_argument():
    with Cluster() as cluster:
        entry = cluster.note("It has crashed", output="starting\npassword=LEAK\n")
        assert cluster.note("It has crashed", output="\n")["text"] == "It has crashed"
        with pytest.raises(ControlError, match="output has no effect"):
            cluster.note("It has crashed", output="boom", is_recorded=False)
    assert entry["text"] == "It has crashed. Its last output: password=<hidden>"


@pytest.mark.parametrize("has_ended", [True, False])
def test_only_the_argument_of_a_note_says_that_the_application_has_ended(has_ended):
    with Cluster(topics=["t"]) as cluster:
        cluster.note("the application has ended without an error", has_ended=has_ended)
        cluster.note("no record has arrived", topic="t")
        assert ("before it has connected" in cluster.report()["text"]) == has_ended
