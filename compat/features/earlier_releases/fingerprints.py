"""Gives each test function a fingerprint, so that a test that two trees have in common runs only once.

The fingerprint covers the test's syntax tree, the helpers, constants and fixtures that it uses, also through other
modules of tests/, and the data files that these name. The test's name, comments, docstrings, annotations, tier marks
and the other tests of the file are left out, so adding a test to a file does not make all of its tests run again.
"""

from __future__ import annotations

import ast
import hashlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache, cached_property
from pathlib import Path

from compat.features.earlier_releases.marks import MarkRemover, as_list, is_outside_ci, without_tiers

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


class _Module:
    """The top-level statements of a file. `implicit` has those that affect each test, such as `pytestmark`."""

    def __init__(self, source: str) -> None:
        self.bindings = defaultdict[str, list[ast.stmt]](list)
        self.imports: dict[str, tuple[str, str | None]] = {}
        """Local name -> the module, and the name in it."""
        self.implicit: list[ast.stmt] = []
        self._marks: list[ast.expr] = []
        for statement in ast.parse(source).body:
            self._add(statement)
        self.implicit += map(ast.Expr, without_tiers(self._marks))
        self.tests = [
            name
            for name, statements in self.bindings.items()
            if name.startswith(("test_", "Test")) and isinstance(statements[-1], _FUNCTIONS)
        ]
        self.outside_ci = [name for name in self.tests if any(map(is_outside_ci, self._marks_of(name)))]

    def _marks_of(self, test: str) -> Iterator[ast.expr]:
        """Yield the marks of a test, of its class and of the file."""
        yield from self._marks
        for statement in self.bindings[test]:
            yield from getattr(statement, "decorator_list", ())

    def _add(self, statement: ast.stmt) -> None:
        if isinstance(statement, ast.ImportFrom):
            self.imports |= {each.asname or each.name: (statement.module or "", each.name) for each in statement.names}
        elif isinstance(statement, ast.Import):
            self.imports |= {each.asname or each.name.split(".")[0]: (each.name, None) for each in statement.names}
        elif isinstance(statement, ast.ClassDef) and statement.name.startswith("Test"):
            tests = [each for each in statement.body if isinstance(each, _FUNCTIONS) and each.name.startswith("test_")]
            statement.body = [each for each in statement.body if each not in tests]
            self.bindings |= {f"{statement.name}::{test.name}": [statement, test] for test in tests}
        elif isinstance(statement, (*_FUNCTIONS, ast.ClassDef)):
            self.bindings[statement.name].append(statement)
            if any("autouse" in ast.dump(each) for each in statement.decorator_list):
                self.implicit.append(statement)
        elif isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "pytestmark":
            self._marks += as_list(statement.value)
        elif not _is_docstring(statement):
            nodes = list(ast.walk(statement))
            names = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
            for name in names:
                self.bindings[name].append(statement)
            if "pytestmark" in names or not isinstance(statement, ast.Assign | ast.AnnAssign):
                self.implicit.append(statement)


_parse = cache(_Module)  # most files are the same in several trees


class Tree:
    """The tests of a checkout or of an extracted release. `generated` has sources that are not on the disk."""

    def __init__(self, root: Path, generated: Mapping[str, str] | None = None) -> None:
        self._root, self._generated = root, generated or {}
        self._modules: dict[str, _Module | None] = {}

    def fingerprints(self, path: str) -> dict[str, str]:
        """Return the fingerprint of each test function of a file, by its node id."""
        module = self._module(path)
        assert module is not None
        return {f"{path}::{name}": self._fingerprint(path, name) for name in module.tests}

    def outside_ci(self, path: str) -> list[str]:
        """Return the node ids of the test functions of a file that CI does not run, such as those marked `soak`."""
        module = self._module(path)
        assert module is not None
        return [f"{path}::{name}" for name in module.outside_ci]

    def _fingerprint(self, path: str, test: str) -> str:
        conftests = [f"{folder.as_posix()}/conftest.py" for folder in Path(path).parents[:-1]]
        # tests/conftest.py only configures the test run, so only its fixtures count.
        pending = [(path, test), *((each, "") for each in (path, *conftests) if each != "tests/conftest.py")]
        seen, parts, all_names, all_strings = set[tuple[str, str]](), set[str](), set[str](), set[str]()
        while pending:
            file, name = key = pending.pop()
            if key in seen or (module := self._module(file)) is None:
                continue
            seen.add(key)
            if name in module.imports:
                pending += self._follow(*module.imports[name], parts)
            for statement in module.bindings.get(name, ()) if name else module.implicit:
                dumped, names, fixtures, strings = _summary(statement)
                parts.add(dumped)
                all_names |= names
                all_strings |= strings
                pending += [(file, used) for used in names]
                pending += [each for fixture in fixtures for each in self._providers(fixture, [path, *conftests])]
        if all_names & {"__file__", "ROOT"}:
            parts.update(self._data_hashes(all_strings))
        return hashlib.sha256("\n".join(sorted(parts)).encode()).hexdigest()

    def _providers(self, fixture: str, files: list[str]) -> Iterator[tuple[str, str]]:
        """Yield the places where pytest looks for a fixture, up to the first definition that hides the others."""
        for file in files:
            yield file, fixture
            module = self._module(file)
            if module is not None and any(map(_hides_outer_fixture, module.bindings.get(fixture, ()))):
                return

    def _follow(self, module: str, name: str | None, parts: set[str]) -> list[tuple[str, str]]:
        """Return the definitions behind an import from tests/. All trees share the other modules, so names suffice."""
        path = module.replace(".", "/")
        if module.split(".")[0] == "tests":
            for file in (f"{path}/{name}.py", f"{path}.py"):
                if (helper := self._module(file)) is not None:
                    wanted = [name] if name and file == f"{path}.py" else list(helper.bindings)
                    return [(file, each) for each in ("", *wanted)]
        parts.add(f"{module}:{name}")
        return []

    def _data_hashes(self, strings: set[str]) -> Iterator[str]:
        for name in {text.rpartition("/")[2] for text in strings}:
            for path in self._data_files.get(name, ()):
                yield f"{path.name} {_content_hash(path)}"

    @cached_property
    def _data_files(self) -> dict[str, list[Path]]:
        """The files below tests/ by their own name, and by the name of their folder if that is one for data."""
        files = defaultdict[str, list[Path]](list)
        for path in (self._root / "tests").rglob("*"):
            # A test that names a conftest.py writes its own, unless it copies one from a folder of projects.
            is_data = path.name not in ("README.md", "conftest.py") or "projects" in path.relative_to(self._root).parts
            if is_data and path.is_file() and "__pycache__" not in path.parts:
                files[path.name].append(path)
                if path.parent.name == "projects" or path.parent.parent.name == "data":
                    files[path.parent.name].append(path)
        return files

    def _module(self, path: str) -> _Module | None:
        if path not in self._modules:
            file = self._root / path
            source = self._generated.get(path) or (file.read_text("utf-8") if file.is_file() else None)
            self._modules[path] = None if source is None else _parse(source)
        return self._modules[path]


@cache
def _summary(statement: ast.stmt) -> tuple[str, set[str], set[str], set[str]]:
    """Return a statement's simplified syntax tree, the names and the fixtures that it may use, and its strings."""
    fixtures = set[str]()
    names = set[str]()
    strings = set[str]()
    for node in ast.walk(MarkRemover().visit(statement)):
        _simplify(node)
    for node in ast.walk(statement):
        if isinstance(node, ast.Name):
            names.add(node.id)
        elif isinstance(node, ast.arg):
            fixtures.add(node.arg)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            strings.add(node.value)
    dumped = ast.dump(statement)
    if isinstance(statement, _FUNCTIONS) and statement.name.startswith("test_"):
        dumped = dumped.replace(repr(statement.name), "", 1)
    if "usefixtures" in dumped or "getfixturevalue" in dumped:
        fixtures |= strings
    return dumped, names, fixtures, strings


def _hides_outer_fixture(statement: ast.stmt) -> bool:
    if not isinstance(statement, _FUNCTIONS):
        return False
    is_fixture = any("fixture" in ast.unparse(each) for each in statement.decorator_list)
    uses_outer = any(each.arg == statement.name for each in statement.args.args)
    return is_fixture and not uses_outer


@cache
def _content_hash(path: Path) -> str:
    """Hash a data file. The comments and docstrings of a Python program are left out."""
    content = path.read_bytes()
    if path.suffix == ".py":
        program = ast.parse(content)
        for node in ast.walk(program):
            _remove_docstrings(node)
        content = ast.dump(program).encode()
    return hashlib.sha256(content).hexdigest()


def _remove_docstrings(node: ast.AST) -> None:
    if isinstance(node, (*_FUNCTIONS, ast.ClassDef, ast.Module)):
        node.body = [each for each in node.body if not _is_docstring(each)]


def _simplify(node: ast.AST) -> None:
    """Remove a node's docstring and the annotations of its signature, which do not change what a test checks."""
    _remove_docstrings(node)
    if isinstance(node, _FUNCTIONS):
        node.returns = None
    elif isinstance(node, ast.arg):
        node.annotation = None


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
