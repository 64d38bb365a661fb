"""The rules of CONTRIBUTING.md that can be checked: sizes, names, and access to the outside world."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
SOURCES = sorted((ROOT / "klamm").rglob("*.py"))
FUNCTION_LINES_MAX = 70
BANNED_NAMES = {"utils", "util", "common", "helpers", "helper", "manager", "misc"}

# Only these read clocks and draw randomness; the tools for people (command line, test API) wait for processes.
OUTSIDE_WORLD = re.compile(
    r"\b(time\.time|time\.time_ns|time\.monotonic|time\.monotonic_ns|time\.sleep|asyncio\.sleep|uuid4\(|os\.urandom"
    r"|random\.(random|randrange|randint|choice|shuffle|Random)|datetime\.now|datetime\.utcnow|secrets\.)"
)
OUTSIDE_ALLOWED = (
    "runtime/clock.py",
    "runtime/entropy.py",
    "system/",
    "cli/",
    "launch/",
    "engine/",
    "testing/",
    "testcontainers/",
    "presets/",
)
# Files of partitions, checkpoints and metadata are opened by `log/disk/disk.py` alone.
FILES = re.compile(
    r"(?<!def )(?<![\w.])open\(|\bos\.(open|fsync|rename|replace|unlink|remove|mkdir|makedirs)\(|\bshutil\.|\bPath\("
)
FILES_ALLOWED = (
    "handover/",
    "log/disk/disk.py",
    "system/",
    "cli/",
    "launch/",
    "engine/",
    "testing/",
    "testcontainers/",
    "presets/",
    "server/security/",
    "explore/command_run.py",
    "explore/workspace.py",
)
"""Certificates, login modules and the directories of an explored application are no files of the log."""
# Calls that only some operating systems have. `mypy --platform win32` finds missing names, but not other behaviour.
SYSTEM_CALLS = re.compile(
    r"\b(?:import|from) (?:fcntl|resource|select|signal|termios|pwd|grp|msvcrt)\b"
    r"|\bos\.(?:pread|pwrite|fsync|posix_\w+|statvfs|sysconf|getppid|fork|kill|killpg|setsid|O_DIRECTORY)\b"
    r"|\bmmap\.mmap\(|\bSO_REUSE\w+|\bstart_new_session\b|\badd_signal_handler\b"
)
SYSTEM_ALLOWED = ("system/", "cli/record_streams.py")
# A node must know its threads and its long work, to stop them and to say whether it is idle.
OWN_WORK = re.compile(
    r"\bthreading\.Thread\(|\bto_thread\(|\brun_in_executor\(|Executor\(|\b(?:Steps|ThreadIo|LanesIo)\("
)
OWN_WORK_ALLOWED = (
    *("runtime/", "cli/", "explore/", "testing/", "testcontainers/", "launch/", "engine/", "system/"),
    "client/bootstrap.py",  # part of the blocking driver, which has no Runtime
)
# A task that nobody awaits can die unseen, unless it is started with `klamm.runtime.tasks.spawn`.
BARE_TASKS = re.compile(r"\b(?:ensure_future|create_task)\(")
BARE_TASKS_ALLOWED = (
    "runtime/tasks.py",
    "system/tcp.py",  # cannot import the runtime, and reports the errors itself
    *("control/http_api.py", "launch/child.py", "testing/applications/launches.py"),  # send the error to the caller
    *(
        "control/call.py",
        "control/disruptions/nodes.py",
        "control/rollback/snapshots.py",
        "engine/node.py",
        "engine/node_context.py",
        "launch/runner.py",
        "testcontainers/nodes.py",
    ),  # await their tasks
)


def name_of(path: Path) -> str:
    return path.relative_to(ROOT / "klamm").as_posix()


def code_of(text: str) -> str:
    """The source without comments and docstrings."""
    tree = ast.parse(text)
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) and node.body:
            first = node.body[0]
            if isinstance(first, ast.Expr) and isinstance(first.value, ast.Constant):
                node.body = node.body[1:] or [ast.Pass()]
    return ast.unparse(tree)


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    return {name_of(path): path.read_text(encoding="utf-8") for path in SOURCES}


def functions(node: ast.AST) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    """The outermost ones. This is much quicker than `ast.walk`, as it enters no expression."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
            yield child
        elif not isinstance(child, ast.expr):
            yield from functions(child)


def kit_sources() -> dict[str, str]:
    """Read the files of compat/ that the wheel contains."""
    wheel = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["hatch"]["build"]["targets"]["wheel"]
    included = [ROOT / name for name in wheel["only-include"] if name.startswith("compat/")]
    paths = [path for entry in included for path in (entry.rglob("*.py") if entry.is_dir() else [entry])]
    excluded = [pattern.replace("**/", "*").lstrip("/") + rest for pattern in wheel["exclude"] for rest in ("", "/*")]
    names = [path.relative_to(ROOT).as_posix() for path in paths]
    return {
        name: (ROOT / name).read_text(encoding="utf-8")
        for name in names
        if not any(fnmatchcase(name, pattern) for pattern in excluded)
    }


def test_names_and_sizes(sources: dict[str, str]) -> None:
    kit = kit_sources()
    assert "compat/kit/command.py" in kit
    # The import contracts do not see a folder without an __init__.py.
    assert {folder for name in kit if f"{(folder := name.rpartition('/')[0])}/__init__.py" not in kit} == set()
    for name, text in (sources | kit).items():
        assert Path(name).stem not in BANNED_NAMES, f"{name}: the name says nothing"
        tree = ast.parse(text)
        assert ast.get_docstring(tree), f"{name} has no docstring"
        for node in functions(tree):
            lines = (node.end_lineno or node.lineno) - node.lineno + 1
            assert lines <= FUNCTION_LINES_MAX, f"{name}: {node.name} has {lines} lines"
        assert "TODO" not in text and "FIXME" not in text, name


@pytest.mark.parametrize(
    ("calls", "allowed"),
    [
        pytest.param(OUTSIDE_WORLD, OUTSIDE_ALLOWED, id="clocks and randomness come from klamm.runtime"),
        pytest.param(FILES, FILES_ALLOWED, id="files are opened in log/disk/disk.py"),
        pytest.param(SYSTEM_CALLS, SYSTEM_ALLOWED, id="calls of some systems belong in klamm.system"),
        pytest.param(BARE_TASKS, BARE_TASKS_ALLOWED, id="tasks are started with spawn"),
        pytest.param(OWN_WORK, OWN_WORK_ALLOWED, id="threads and steps come from the Runtime"),
    ],
)
def test_access(sources: dict[str, str], calls: re.Pattern[str], allowed: tuple[str, ...]) -> None:
    suspects = {name: text for name, text in sources.items() if not name.startswith(allowed) and calls.search(text)}
    assert {name: call[0] for name, text in suspects.items() if (call := calls.search(code_of(text)))} == {}


def test_one_function_quotes_commands(sources):
    quoting = [name for name, text in sources.items() if re.search(r"shlex\.(join|quote)|list2cmdline", text)]
    assert quoting == ["system/command_lines.py"]


def test_named_tuples_are_the_cheap_ones(sources: dict[str, str]) -> None:
    of_typing = re.compile(r"^from typing import .*NamedTuple", re.MULTILINE)
    assert [name for name, text in sources.items() if of_typing.search(text)] == [], "import it from klamm.tuples"
    declaring = [name for name, text in sources.items() if "(NamedTuple" in text]
    assert [name for name in declaring if "from __future__ import annotations" not in sources[name]] == []


# The classes that hold the state of a partition's log.
LOG_STATE = {
    "partition_log.py": "PartitionLog",
    "flushing.py": "FlushState",
    "jobs.py": "LogJobs",
    "log_reader.py": "LogReader",
    "truncation.py": "Truncation",
}


def log_fields() -> set[str]:
    fields: set[str] = set()
    for file, name in LOG_STATE.items():
        tree = ast.parse((ROOT / "klamm/log/partition" / file).read_text(encoding="utf-8"))
        (found,) = (node for node in tree.body if isinstance(node, ast.ClassDef) and node.name == name)
        for node in found.body:
            if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__slots__":
                fields |= set(ast.literal_eval(node.value))
    return fields


def last_name(node: ast.expr | None) -> str | None:
    """`b` of the expression `a.b`, and of `b`."""
    return node.attr if isinstance(node, ast.Attribute) else node.id if isinstance(node, ast.Name) else None


def names_of_logs(trees: list[ast.Module]) -> set[str]:
    """What the sources call a PartitionLog: names with that annotation, and variables that get such an attribute."""
    names: set[str | None] = set()
    assigned: list[tuple[str | None, str | None]] = []
    for node in (node for tree in trees for node in ast.walk(tree)):
        if isinstance(node, ast.arg | ast.AnnAssign) and node.annotation is not None:
            if ast.unparse(node.annotation).removesuffix(" | None") == "PartitionLog":
                names.add(node.arg if isinstance(node, ast.arg) else last_name(node.target))
        elif isinstance(node, ast.Assign) and isinstance(node.value, ast.Attribute):
            assigned += [(last_name(target), node.value.attr) for target in node.targets]
    names |= {target for target, value in assigned if value in names}
    return {name for name in names if name is not None}


def assignments_to_logs(tree: ast.Module, fields: set[str], names: set[str]) -> list[str]:
    """Assignments to a field of a log, or of one of its parts (`log.flushing.synced_offset`)."""
    found = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store | ast.Del) and node.attr in fields:
            owner = node.value
            if isinstance(owner, ast.Attribute) and owner.attr in fields:
                owner = owner.value
            if last_name(owner) in names:
                found.append(f"line {node.lineno}: {ast.unparse(node)}")
    return found


def test_only_a_partition_log_assigns_its_fields() -> None:
    fields = log_fields()
    trees = {name_of(path): ast.parse(path.read_text(encoding="utf-8")) for path in SOURCES}
    names = names_of_logs(list(trees.values()))
    offending = ast.parse("plog = partition.log\nplog.next_offset, a = 1, 2\nself.log.flushing.synced_offset += 1")
    assert len(assignments_to_logs(offending, fields, names | names_of_logs([offending]))) == 2
    for name, tree in trees.items():
        if name != "log/partition/partition_log.py":
            assert assignments_to_logs(tree, fields, names) == [], f"{name} changes a log: call a method of the log"


def test_every_served_api_has_message_handler_and_differential_case() -> None:
    from klamm.kproto.apis import APIS
    from klamm.server.network.api_table import ROWS

    cases = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "compat/kit/differential/cases").glob("*.py"))
    for key, row in ROWS.items():
        assert re.search(rf"\b{APIS[key].name}Request\b", cases), f"{APIS[key].name} has no case"
        if row.handler not in ("quorum_request", "controller_request"):  # handlers of several APIs
            assert (ROOT / "klamm/kproto/messages" / f"{row.handler}.py").exists()
        assert (ROOT / "klamm/server/handlers" / f"{row.handler}.py").exists()


def test_the_rooms_are_seen_at_the_top() -> None:
    for room in ("kproto", "server", "metadata", "log"):
        assert (ROOT / room).resolve() == (ROOT / "klamm" / room).resolve()


def test_a_broker_starts_without_what_it_may_never_need() -> None:
    """What is slow to import comes when it is first used."""
    code = "import sys, klamm.server.node; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()
    assert "klamm.server.node" in imported
    assert {"rich", "crc32c", "lz4", "zstandard", "cramjam", "argparse"} & set(imported) == set()


def test_python_functions_and_their_c_twins_name_each_other() -> None:
    c_sources = {path.name: path.read_text(encoding="utf-8") for path in (ROOT / "klamm/native").glob("*.c")}
    python = "".join(path.read_text(encoding="utf-8") for path in SOURCES)
    marked = re.findall(r"# C twin: (.*)\n *(?:def|class) (\w+)", python)
    twins = [twin for comment, _ in marked for twin in re.findall(r"`(\w+)`(?=.*? in native/(\w+\.c))", comment)]
    assert len(marked) == python.count("# C twin") > 0
    assert [name for name, file in twins if not re.search(rf"^\w.*\b{name}\(", c_sources[file], re.MULTILINE)] == []
    mirrored = set(re.findall(r"Mirrors [a-z ]*`(?:\w+\.)?(\w+)`", "".join(c_sources.values())))
    assert mirrored - {name for _, name in marked} == set()
