"""Shared pytest configuration for tests/ and compat/: test tiers, and a process environment like that of users.

Tests marked `soak` run only with `--soak`. File permissions apply even to root, unless `--as-root` is given. A run in
which every test was skipped fails.
"""

import ctypes
import os
import sys
from pathlib import Path

import pytest

_CAP_DAC_OVERRIDE, _CAP_DAC_READ_SEARCH = 1, 2
_PR_CAPBSET_DROP = 24
_CAPABILITY_VERSION_3 = 0x20080522
_FD_SETSIZE = 1024


def pytest_addoption(parser):
    add = parser.addoption
    add("--soak", action="store_true", help="also run the long tests; add `-m soak` for these alone")
    add("--as-root", action="store_true", help="let root ignore file modes, for tests that install packages")
    add("--many-descriptors", action="store_true", help="keep 1,024 descriptors open, so that select() fails")


def pytest_configure(config: pytest.Config):
    config.args[:] = [_current_path(argument, config.invocation_params.dir) for argument in config.args]
    if sys.platform == "linux" and os.geteuid() == 0 and not config.getoption("--as-root"):
        _obey_file_modes()
    if config.getoption("--many-descriptors") and sys.platform != "win32":
        _occupy_low_descriptors()


def _current_path(argument: str, directory: Path) -> str:
    """Translate a path of release 0.1, such as compat/java, to its folder: compat/clients/java."""
    path, separator, test = argument.partition("::")
    former, compat = (directory / path).resolve(), Path(__file__).resolve().parent / "compat"
    if former.exists() or not former.is_relative_to(compat):
        return argument
    moved = [each for folder in compat.iterdir() if (each := folder / former.relative_to(compat)).exists()]
    return f"{moved[0]}{separator}{test}" if len(moved) == 1 else argument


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


def pytest_runtest_setup(item: pytest.Item):
    if sys.platform == "win32" and (mark := item.get_closest_marker("posix")):
        pytest.skip(f"not on Windows: {mark.args[0]}")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    if not config.getoption("--soak"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("soak")])
        items[:] = [item for item in items if not item.get_closest_marker("soak")]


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
