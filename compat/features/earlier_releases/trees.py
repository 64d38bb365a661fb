"""Extracts the tests and pages of a release from git, and adapts their imports of internal modules."""

from __future__ import annotations

import ast
import importlib
import re
import subprocess
import tomllib
from collections import defaultdict
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from compat.features.earlier_releases.internals import is_internal
from compat.harness.kafka_jars import ROOT

USER_FACING = (
    "cli", "console", "control", "engine", "explore", "faults", "handover", "launch", "metrics", "observations",
    "proxy", "registry", "rest", "testcontainers", "testing",
)  # fmt: skip
"""The folders of tests/ whose tests use commands, HTTP routes, fault rules or `klamm.testing`."""
_USER_FACING_FILES = (
    "client/test_wire_client.py", "http/test_common_port.py", "http/test_cors.py", "http/test_other_sites.py",
    "kit/test_command_options.py", "kit/test_short_run.py",
)  # fmt: skip
"""The user-facing files in folders that otherwise test internals."""
_EXTRACTED = ("README.md", "docs", "tests", "container", "pyproject.toml")
_PUBLIC = re.compile(r"klamm\.(testing(\.wire)?|kproto\.(errors|catalog|messages\..*))")
"""The modules that the manual names. The import of a public name from one of these is never adapted."""
_HERE = Path(__file__).parent
_RENAMED: dict[str, str] = tomllib.loads((_HERE / "renamed.toml").read_text("utf-8"))


class MissingCommit(Exception):
    """git cannot provide a release."""


def unpack(commit: str, names: Sequence[str], folder: Path) -> None:
    """Write those of the top-level `names` that the commit has to the new `folder`. Raises MissingCommit."""
    try:
        listed = _git("ls-tree", "--name-only", f"{commit}^{{commit}}").decode().split()
    except (OSError, subprocess.CalledProcessError) as error:
        detail = error.stderr.decode().strip() if isinstance(error, subprocess.CalledProcessError) else error
        raise MissingCommit(
            f"git cannot read the release {commit} ({detail}). This check needs a clone with the whole history: "
            "run `git fetch --unshallow`, or check out with `fetch-depth: 0`"
        ) from None
    folder.mkdir()
    archive = _git("archive", commit, *(name for name in names if name in listed))
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)


def extract_code(commit: str, folder: Path) -> None:
    """Write the release's own klamm and compatibility kit to `folder`. Raises MissingCommit."""
    unpack(commit, ("klamm", "compat"), folder)


def extract(commit: str, folder: Path) -> None:
    """Write the release's tests and pages to `folder`, with the current code beside them. Raises MissingCommit."""
    unpack(commit, _EXTRACTED, folder)
    # `klamm compat` runs the kit in compat/. Tests also import helpers from there and from tools/.
    for name in ("klamm", "compat", "tools"):
        (folder / name).symlink_to(ROOT / name)
    _adapt_helpers(commit, folder)
    pending, adapted = [*test_files(folder), *folder.glob("tests/**/conftest.py")], set()
    while pending:
        if (path := pending.pop()) not in adapted and path.is_file():
            adapted.add(path)
            source = with_current_imports(path.read_text("utf-8"))
            path.write_text(source, "utf-8")
            helpers = re.findall(r"^ *(?:from|import) (tests[.\w]*)", source, re.MULTILINE)
            for package, names in re.findall(r"^ *from (tests[.\w]*) import ([\w, ]+)", source, re.MULTILINE):
                helpers += [f"{package}.{name}" for name in re.findall(r"\w+", names)]
            pending += [folder / f"{name.replace('.', '/')}.py" for name in helpers]


def _adapt_helpers(commit: str, folder: Path) -> None:
    """Apply helpers.toml to an extracted release."""
    helpers = tomllib.loads((_HERE / "helpers.toml").read_text("utf-8"))
    for later in helpers["later_file"]:
        if commit in later["releases"]:
            (folder / later["file"]).write_bytes(_git("show", f"{later['source']}:{later['file']}"))
    for change in helpers["change"]:
        if change["release"] == commit:
            source = (folder / change["file"]).read_text("utf-8")
            if change["old"] not in source:
                raise ValueError(f"helpers.toml: {change['file']} of {commit} does not have {change['old']!r}")
            (folder / change["file"]).write_text(source.replace(change["old"], change["new"]), "utf-8")


def test_files(root: Path, *, is_current: bool = False) -> list[Path]:
    """Return the user-facing test files. With `is_current`, add those of subfolders, to which a test may have moved."""
    files = "**/test_*.py" if is_current else "test_*.py"
    patterns = [*(f"{name}/{files}" for name in USER_FACING), *_USER_FACING_FILES]
    return sorted(path for pattern in patterns for path in (root / "tests").glob(pattern))


def _git(*arguments: str) -> bytes:
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, check=True).stdout


@cache
def with_current_imports(source: str) -> str:
    """Rewrite each import of an internal name that has moved, and keep all line numbers.

    A name that no longer exists becomes an object that fails when it is used. The tests of the file that do not need
    it can then still run.
    """
    lines = source.split("\n")
    for node in ast.walk(ast.parse(source)):
        if (
            not isinstance(node, ast.ImportFrom)
            or not node.module
            or node.module.split(".")[0] not in ("klamm", "compat")
        ):
            continue
        if all(_stays(node.module, each.name) for each in node.names):
            continue
        statements = "; ".join(_import_of(node.module, each) for each in node.names)
        last = node.end_lineno or node.lineno
        lines[node.lineno - 1 : last] = [" " * node.col_offset + statements] + [""] * (last - node.lineno)
    return "\n".join(lines)


def _stays(module: str, name: str) -> bool:
    is_public = _PUBLIC.fullmatch(module) and not is_internal(f"{module}.{name}")
    return bool(is_public) or _exists(module, name)


def _import_of(module: str, alias: ast.alias) -> str:
    bound = alias.asname or alias.name
    if renamed := _RENAMED.get(f"{module}.{alias.name}"):
        module, _, name = renamed.rpartition(".")
        alias = ast.alias(name, bound)
    if (current := module if _stays(module, alias.name) else _moved_to(module, alias.name)) is None:
        return f"from {__package__}.plugin import Removed as _Removed; {bound} = _Removed('{module}.{alias.name}')"
    return f"from {current} import {ast.unparse(alias)}"


@cache
def _exists(module: str, name: str) -> bool:
    try:
        return hasattr(importlib.import_module(module), name) or bool(importlib.import_module(f"{module}.{name}"))
    except ImportError:
        return False


def _moved_to(module: str, name: str) -> str | None:
    """Return the only module that has `name` now. Of several, it is the one that has kept its file name or package."""
    candidates = _definitions(module.partition(".")[0])[name]
    same_file = [each for each in candidates if each.rpartition(".")[2] == module.rpartition(".")[2]]
    same_package = [each for each in candidates if each.startswith(f"{module}.")]
    return next((each[0] for each in (candidates, same_file, same_package) if len(each) == 1), None)


@cache
def _definitions(package: str) -> defaultdict[str, list[str]]:
    """Return the modules that define each name. A package counts as defining its modules."""
    modules = defaultdict[str, list[str]](list)
    for path in sorted((ROOT / ("compat/harness" if package == "compat" else package)).rglob("*.py")):
        parts = path.relative_to(ROOT).with_suffix("").parts
        names = re.findall(r"^(?:class |(?:async )?def |(?=\w+(?::| =)))(\w+)", path.read_text("utf-8"), re.MULTILINE)
        for name in set(names):
            modules[name].append(".".join(parts))
        modules[path.stem].append(".".join(parts[:-1]))
    return modules
