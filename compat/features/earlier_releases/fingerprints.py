"""Gives each test function a fingerprint, so that a test that two trees have in common runs only once.

The fingerprint covers the test's syntax tree, the helpers, constants and fixtures that it uses, also through other
modules of tests/ and compat/, and the data files that these name. The test's name, comments, docstrings, annotations
and the other tests of the file are left out, so adding a test to a file does not make all of its tests run again.
"""

from __future__ import annotations

import ast
import hashlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cached_property
from pathlib import Path

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


class _Module:
    """The top-level statements of a file. `implicit` has those that affect each test, such as `pytestmark`."""

    def __init__(self, source: str) -> None:
        self.bindings = defaultdict[str, list[ast.stmt]](list)
        self.imports: dict[str, tuple[str, str | None]] = {}
        """Local name -> the module, and the name in it."""
        self.implicit: list[ast.stmt] = []
        for statement in ast.parse(source).body:
            self._add(statement)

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
        elif not _is_docstring(statement):
            nodes = list(ast.walk(statement))
            names = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
            for name in names:
                self.bindings[name].append(statement)
            if "pytestmark" in names or not isinstance(statement, ast.Assign | ast.AnnAssign):
                self.implicit.append(statement)


class Tree:
    """The tests of a checkout or of an extracted release. `generated` has sources that are not on the disk."""

    def __init__(self, root: Path, generated: Mapping[str, str] | None = None) -> None:
        self._root, self._generated = root, generated or {}
        self._modules: dict[str, _Module | None] = {}
        self._summaries: dict[ast.stmt, tuple[str, set[str], set[str]]] = {}

    def fingerprints(self, path: str) -> dict[str, str]:
        """Return the fingerprint of each test function of a file, by its node id."""
        module = self._module(path)
        assert module is not None
        return {f"{path}::{name}": self._fingerprint(path, name) for name in self._tests(module)}

    def marked(self, path: str, mark: str) -> list[str]:
        """Return the node ids of the test functions of a file that have a mark."""
        module = self._module(path)
        assert module is not None
        return [
            f"{path}::{name}"
            for name, test in self._tests(module).items()
            if any(ast.unparse(each) == f"pytest.mark.{mark}" for each in test.decorator_list)
        ]

    @staticmethod
    def _tests(module: _Module) -> dict[str, ast.FunctionDef | ast.AsyncFunctionDef]:
        last = {name: each[-1] for name, each in module.bindings.items() if name.startswith(("test_", "Test"))}
        return {name: statement for name, statement in last.items() if isinstance(statement, _FUNCTIONS)}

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
                dumped, names, strings = self._summary(statement)
                parts.add(dumped)
                all_names |= names
                all_strings |= strings
                pending += [(each, used) for used in names for each in (file, *conftests)]
        if "__file__" in all_names:
            parts.update(self._data_hashes(all_strings))
        return hashlib.sha256("\n".join(sorted(parts)).encode()).hexdigest()

    def _follow(self, module: str, name: str | None, parts: set[str]) -> list[tuple[str, str]]:
        """Return the definitions behind an import from tests/ or compat/. Other imports count by their names."""
        path = module.replace(".", "/")
        if module.split(".")[0] in ("tests", "compat"):
            for file in (f"{path}/{name}.py", f"{path}.py"):
                if (helper := self._module(file)) is not None:
                    wanted = [name] if name and file == f"{path}.py" else list(helper.bindings)
                    return [(file, each) for each in ("", *wanted)]
        parts.add(f"{module}:{name}")
        return []

    def _summary(self, statement: ast.stmt) -> tuple[str, set[str], set[str]]:
        """Return a statement's simplified syntax tree, the names that it uses, and its strings."""
        if statement not in self._summaries:
            names, strings = set[str](), set[str]()
            for node in ast.walk(statement):
                _simplify(node)
            for node in ast.walk(statement):
                if isinstance(node, ast.Name | ast.arg):
                    names.add(node.id if isinstance(node, ast.Name) else node.arg)
                elif isinstance(node, ast.Constant) and isinstance(node.value, str):
                    strings.add(node.value)
            dumped = ast.dump(statement)
            if isinstance(statement, _FUNCTIONS) and statement.name.startswith("test_"):
                dumped = dumped.replace(repr(statement.name), "", 1)
            self._summaries[statement] = dumped, names | strings if "usefixtures" in dumped else names, strings
        return self._summaries[statement]

    def _data_hashes(self, strings: set[str]) -> Iterator[str]:
        for name in {text.rpartition("/")[2] for text in strings}:
            for path in self._data_files.get(name, ()):
                yield f"{path.name} {hashlib.sha256(path.read_bytes()).hexdigest()}"

    @cached_property
    def _data_files(self) -> dict[str, list[Path]]:
        """The files below tests/ by their own name, and by the name of their folder if that is one for data."""
        files = defaultdict[str, list[Path]](list)
        for path in (self._root / "tests").rglob("*"):
            if path.is_file() and "__pycache__" not in path.parts:
                files[path.name].append(path)
                if path.parent.name == "projects" or path.parent.parent.name == "data":
                    files[path.parent.name].append(path)
        return files

    def _module(self, path: str) -> _Module | None:
        if path not in self._modules:
            file = self._root / path
            source = self._generated.get(path) or (file.read_text("utf-8") if file.is_file() else None)
            self._modules[path] = None if source is None else _Module(source)
        return self._modules[path]


def _simplify(node: ast.AST) -> None:
    """Remove a node's docstring and the annotations of its signature, which do not change what a test checks."""
    if isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
        node.body = [each for each in node.body if not _is_docstring(each)]
    if isinstance(node, _FUNCTIONS):
        node.returns = None
    elif isinstance(node, ast.arg):
        node.annotation = None


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
