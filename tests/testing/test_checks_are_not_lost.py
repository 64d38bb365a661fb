"""A check that has not run, or whose failure the test may not have seen, fails or warns, however the test is written.

This generates a test for each way of writing one and each kind of check, and runs them with and without the plugin.
"""

import json
import subprocess
import sys
from itertools import product
from textwrap import indent
from typing import NamedTuple

import pytest


class Check(NamedTuple):
    """A call whose result klamm checks later, what the test does meanwhile, and a text in klamm's complaint."""

    call: str
    action: str
    complaint: str


CHECKS = {
    "unused_rule": Check('fault("count", api="EndTxn")', "pass", "never applied"),
    "failed_control": Check('fault("run", api="ListGroups", control="compact missing")', "hit(it)", "control failed"),
    "crash": Check("run(crash)", "await_end(it)", "the application is broken"),
    # Correct tests.
    "applied_rule": Check('fault("count", api="ListGroups")', "hit(it)", ""),
    "optional_rule": Check('fault("count", api="EndTxn", optional=True)', "pass", ""),
    "finished_application": Check("run(lambda: None)", "await_end(it)", ""),
}
USES = {
    "bare": "it = cluster.{call}\n{action}\n{end}",
    "block": "with cluster.{call} as it:\n    {action}\n    {end}",
    "open_block": "it = cluster.{call}.__enter__()\n{action}\n{end}",
    "aio": "async def main():\n    async with {aio}.{call} as it:\n"
    "        {action}\n        {end}\nasyncio.run(main())",
}
"""The ways to use a check. `end` is where the test's own code may raise an exception."""


class Catcher(NamedTuple):
    """What surrounds the use of a check, and how the test's own code ends inside that."""

    code: str
    end: str


CATCHERS = {
    "plain": Catcher("if True:\n{use}", "pass"),
    "raises": Catcher("with pytest.raises(Own):\n{use}", "raise Own"),
    "assert_raises": Catcher("with unittest.TestCase().assertRaises(Own):\n{use}", "raise Own"),
    "suppress": Catcher("with contextlib.suppress(Own):\n{use}", "raise Own"),
    "except": Catcher("try:\n{use}\nexcept Own:\n    pass", "raise Own"),
    "except_all": Catcher("try:\n{use}\nexcept Exception:\n    pass", "pass"),
    "uncaught": Catcher("if True:\n{use}", "raise Own"),
}
_FIXTURE = "@pytest.fixture(scope={scope!r})\ndef fixture({cluster}):\n{body}\ndef test(fixture): ..."
PLACES = {
    "test": "def test(klamm_cluster):\n{body}",
    "shared_cluster": "def test(klamm_module_cluster):\n{body}",
    "own_cluster": "def test():\n    with Cluster() as klamm_cluster:\n{deeper}",
    "unittest": "class Test(unittest.TestCase):\n    def test(self):\n        klamm_cluster = start(self)\n{deeper}",
    "teardown": "@pytest.fixture\ndef fixture(klamm_cluster):\n    yield\n{body}\ndef test(fixture): ...",
    **{
        f"{scope}_fixture": _FIXTURE.format(scope=scope, cluster=cluster, body="{body}")
        for scope, cluster in [
            ("function", "klamm_cluster"),
            ("class", "klamm_module_cluster"),
            ("module", "klamm_module_cluster"),
        ]
    },
    "session_fixture": "@pytest.fixture(scope='session')\ndef fixture():\n"
    "    with Cluster() as klamm_cluster:\n{deeper}\ndef test(fixture): ...",
}
WITHOUT_PLUGIN = ("own_cluster", "unittest")
HEADER = """
import asyncio, contextlib, unittest, pytest
from conftest import Own, await_end, crash, hit, start
from klamm.testing import Cluster
"""
CONFTEST = """
import collections, json
from compat.harness.waiting import wait_until
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

class Own(Exception):
    def __str__(self):
        return "its own " + "exception"

def start(case):
    return case.enterContext(Cluster())

def crash():
    raise RuntimeError("the application " + "is broken")

def await_end(application):
    wait_until(lambda: not application.is_running, pause_s=0.001)

def hit(fault):
    with WireClient(fault.cluster.bootstrap_servers) as client:
        client.ask(ListGroupsRequest(), 4, ListGroupsResponse)

shown = collections.defaultdict(str)

def pytest_runtest_logreport(report):
    shown[report.nodeid.partition(".")[0]] += report.longreprtext

def pytest_warning_recorded(warning_message, nodeid):
    if warning_message.category is not ResourceWarning:
        shown[nodeid.partition(".")[0]] += str(warning_message.message)

def pytest_sessionfinish():
    with open("shown.json", "w") as file:
        json.dump(shown, file)
"""
NEVER_AWAITED = {
    "wait": 'aio.wait(topic="t", records=1)',
    "records": 'aio.records("t", count=1)',
    "fault": 'aio.fault("hold")',
    "application": "run(lambda: None).aio.wait()",
}


class Case(NamedTuple):
    place: str
    catcher: str
    use: str
    check: str

    def source(self):
        check, catcher = CHECKS[self.check], CATCHERS[self.catcher]
        aio = "cluster.aio" if check.call.startswith("fault") else "cluster"
        use = USES[self.use].format(call=check.call, action=check.action, end=catcher.end, aio=aio)
        name = "klamm_module_cluster" if "klamm_module_cluster" in PLACES[self.place] else "klamm_cluster"
        body = f"cluster = {name}\n" + catcher.code.format(use=indent(use, "    "))
        return HEADER + PLACES[self.place].format(body=indent(body, "    "), deeper=indent(body, "        "))

    def expected(self):
        """Return a text that pytest must show for this test, or "" if it must show nothing."""
        if self.catcher == "uncaught":
            return "its own exception"
        if (self.catcher, self.check) == ("except_all", "crash") and self.use in ("block", "aio"):
            return ""  # catching the application's own error is how a test expects a crash
        return CHECKS[self.check].complaint


def run_pytest(folder, sources, has_plugin, root):
    """Run one file for each source, and return the failures and warnings of each."""
    for name, source in {"conftest": CONFTEST, **sources}.items():
        (folder / f"{name}.py").write_text(source)
    options = ["--disable-plugin-autoload", "--assert=plain", "--tb=native", "-o", f"pythonpath='{root.as_posix()}'"]
    if has_plugin:
        options += ["-p", "klamm.testing.plugin"]
    command = [sys.executable, "-m", "pytest", *options]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=1200, check=False)
    shown = json.loads((folder / "shown.json").read_text())
    assert shown.keys() == sources.keys(), done.stdout + done.stderr
    return shown


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("has_plugin", [True, False], ids=["plugin", "no_plugin"])
@pytest.mark.parametrize(
    "step", [pytest.param(19, id="sample"), pytest.param(1, id="all", marks=pytest.mark.soak("runs 1,800 tests"))]
)
def test_each_way_of_writing_a_test(tmp_path, pytestconfig, has_plugin, step):
    """`step` is a prime that divides no dimension, so that the sample varies all of them."""
    places = PLACES if has_plugin else WITHOUT_PLUGIN
    cases = [Case(*names) for names in product(places, CATCHERS, USES, CHECKS)][::step]
    by_name = {"test_" + "__".join(case): case for case in cases}
    sources = {name: case.source() for name, case in by_name.items()}
    expected = {name: case.expected() for name, case in by_name.items()}
    for name, call in NEVER_AWAITED.items():
        sources[f"test_{name}"] = f"{HEADER}def test():\n    with Cluster() as cluster:\n        cluster.{call}"
        expected[f"test_{name}"] = "never awaited"
    shown = run_pytest(tmp_path, sources, has_plugin, pytestconfig.rootpath)
    silent = [f"{name} lacks {text!r}" for name, text in expected.items() if text not in shown[name]]
    noisy = [f"{name} shows {shown[name][-300:]!r}" for name, text in expected.items() if shown[name] and not text]
    assert not silent + noisy, "\n".join(silent + noisy)
