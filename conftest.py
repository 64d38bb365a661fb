"""Shared pytest configuration for tests/ and compat/: test tiers, and a process environment like that of users.

Tests marked `soak` run only with `--soak`. `--ci` leaves out those marked `not_in_ci`, and `--landing` also those
marked `only_in_all`. Each of these marks needs a reason. File permissions apply even to root, unless `--as-root` is
given. A run in which every test was skipped fails.
"""

import ctypes
import faulthandler
import os
import sys
from pathlib import Path

import pytest

_CAP_DAC_OVERRIDE, _CAP_DAC_READ_SEARCH = 1, 2
_PR_CAPBSET_DROP = 24
_CAPABILITY_VERSION_3 = 0x20080522
_FD_SETSIZE = 1024
_NOT_APPLICABLE = "not applicable: "
"""CI only accepts a skip whose reason begins with this. Any other skip may hide a missing package."""
_uncaptured_stderr = pytest.StashKey[int]()
_timeout_settings = pytest.StashKey()


def pytest_addoption(parser):
    add = parser.addoption
    add("--soak", action="store_true", help="also run the long tests; add `-m soak` for these alone")
    add("--ci", action="store_true", help="leave out the tests marked not_in_ci, and fail a test that is skipped")
    add("--landing", action="store_true", help="leave out the tests marked only_in_all or not_in_ci, like .ci/run")
    add("--as-root", action="store_true", help="let root ignore file modes, for tests that install packages")
    add("--many-descriptors", action="store_true", help="keep 1,024 descriptors open, so that select() fails")
    add("--times", type=Path, metavar="FILE", help="write each test's cost to this file; see tests/times.py")


def pytest_configure(config: pytest.Config):
    config.stash[_uncaptured_stderr] = os.dup(2)
    if sys.platform == "linux" and os.geteuid() == 0 and not config.getoption("--as-root"):
        _obey_file_modes()
    if config.getoption("--many-descriptors") and sys.platform != "win32":
        _occupy_low_descriptors()
    if path := config.getoption("--times"):
        from tests.times import Recorder

        config.pluginmanager.register(Recorder(path.absolute()))


def _obey_file_modes():
    """Drop the capabilities that let root ignore file modes, for this thread and all that it starts."""
    libc = ctypes.CDLL(None, use_errno=True)
    header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0)
    sets = (ctypes.c_uint32 * 6)()  # effective, permitted and inheritable; then the same for capabilities 32 to 63
    failed = libc.capget(header, sets)
    for capability in (_CAP_DAC_OVERRIDE, _CAP_DAC_READ_SEARCH):
        if sets[1] & 1 << capability:
            # A program that root starts gets all capabilities of the bounding set back.
            failed |= libc.prctl(_PR_CAPBSET_DROP, *map(ctypes.c_ulong, (capability, 0, 0, 0)))
        for index in range(3):
            sets[index] &= ~(1 << capability)
    if failed or libc.capset(header, sets):
        cause = os.strerror(ctypes.get_errno())
        raise pytest.UsageError(f"cannot make root obey file modes ({cause}): run as another user, or add --as-root")


def _occupy_low_descriptors():
    """Open descriptors until every new one is beyond the limit of select()."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY:
        wanted = soft + _FD_SETSIZE
        resource.setrlimit(
            resource.RLIMIT_NOFILE, (wanted if hard == resource.RLIM_INFINITY else min(wanted, hard), hard)
        )
    while os.open(os.devnull, os.O_RDONLY) < _FD_SETSIZE:
        pass


@pytest.hookimpl(optionalhook=True, tryfirst=True)  # pytest-timeout's own hook runs next
def pytest_timeout_set_timer(item: pytest.Item, settings):
    item.stash[_timeout_settings] = settings
    _exit_if_stuck(item)


@pytest.hookimpl(trylast=True)  # after a failure, the other plugins cancel all timers, but the teardown follows
def pytest_exception_interact(node: pytest.Item | pytest.Collector):
    if _timeout_settings in node.stash and not node.stash[_timeout_settings].func_only:
        _exit_if_stuck(node)


def _exit_if_stuck(item: pytest.Item):
    """End the process after twice the test's timeout, because pytest-timeout cannot interrupt a client's C code.

    A forked child must end with `os._exit`, or it waits for the timer's thread, which it does not have.
    """
    from pytest_timeout import is_debugging

    if not is_debugging():
        limit_s = 2 * item.stash[_timeout_settings].timeout
        faulthandler.dump_traceback_later(limit_s, exit=True, file=item.config.stash[_uncaptured_stderr])


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_timeout_cancel_timer():
    faulthandler.cancel_dump_traceback_later()


@pytest.hookimpl(tryfirst=True)  # before pytest applies the mark xfail
def pytest_runtest_setup(item: pytest.Item):
    is_never_run = any(not mark.kwargs.get("run", True) for mark in item.iter_markers("xfail"))
    if is_never_run and item.config.getoption("--ci"):
        pytest.skip("it has the mark xfail(run=False)")
    if sys.platform == "win32" and (mark := item.get_closest_marker("posix")):
        pytest.skip(f"not on Windows: {mark.args[0]}")


@pytest.hookimpl(tryfirst=True)  # -m must not hide a mark without a reason
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    is_excluded = {
        "soak": not config.getoption("--soak"),
        "not_in_ci": config.getoption("--ci") or config.getoption("--landing"),
        "only_in_all": config.getoption("--landing"),
    }
    selected = []
    deselected = []
    for item in items:
        marks = [mark for mark in item.iter_markers() if mark.name in is_excluded]
        for mark in marks:
            if not any(mark.args) and not mark.kwargs.get("reason"):
                raise pytest.UsageError(f'{item.nodeid} must say why CI leaves it out: mark.{mark.name}("reason")')
        if any(is_excluded[mark.name] for mark in marks):
            deselected.append(item)
        else:
            selected.append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    report = yield
    _fail_a_skip_in_ci(report, collector.config)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    _fail_a_skip_in_ci(report, item.config)
    return report


def _fail_a_skip_in_ci(report: pytest.CollectReport | pytest.TestReport, config: pytest.Config):
    is_skipped = report.skipped and not hasattr(report, "wasxfail")
    if not is_skipped or not config.getoption("--ci"):
        return
    _, _, message = report.longrepr
    reason = message.removeprefix("Skipped: ")
    if not reason.startswith(_NOT_APPLICABLE):
        report.outcome = "failed"
        report.longrepr = (
            f"CI must not skip this test: {reason}\n"
            f"Install what it needs. If no installation can help, begin the reason with {_NOT_APPLICABLE!r}."
        )


def pytest_sessionfinish(session: pytest.Session):
    """Give a run that only skipped tests the exit status of a run without tests."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or hasattr(session.config, "workerinput") or session.exitstatus != pytest.ExitCode.OK:
        return
    if session.config.getoption("--collect-only"):  # no test has run, but a module can be skipped while it is imported
        return
    if reporter.stats.get("skipped") and not any(map(reporter.stats.get, ("passed", "xfailed", "xpassed"))):
        reporter.write_line("\nall tests were skipped, so nothing was checked; -rs shows the reasons", red=True)
        session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED
