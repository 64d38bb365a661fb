"""Gives each test function a fingerprint, so that a test that two trees have in common runs only once.

The fingerprint covers the test's syntax tree, the helpers, constants and fixtures that it uses, also through other
modules of tests/, and the data files that these name. It leaves out the test's name, the files in which the test and
its helpers are, comments, docstrings, annotations, tier marks and the file's other tests.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property
from pathlib import Path
from typing import Final

from compat.features.earlier_releases.internals import STARTERS, is_internal
from compat.features.earlier_releases.marks import ONLY_IN_ALL, OUTSIDE_CI
from compat.features.earlier_releases.modules import Import, Module, Summary, dump_of_program, summary
from klamm.tuples import NamedTuple

_RUNNER: Final = ("tests/conftest.py", "tests/tiers.py", "tests/__main__.py", "tests/sampling.py")
"""The files that decide which tests run and how, and not what they check."""
_IMPLICIT: Final = ""
"""In place of a name: the statements that affect each test of a file."""

_parse = cache(Module)  # most files are the same in several trees


class Function(NamedTuple):
    """A test function.

    `fingerprint_of_all_cases` is the fingerprint that it would have if CI ran its `soak` cases too. `internals` has the
    internal names that it uses.
    """

    fingerprint: str
    fingerprint_of_all_cases: str
    internals: frozenset[str] = frozenset()
    is_outside_ci: bool = False
    is_only_in_all: bool = False


class _Place(NamedTuple):
    file: str
    name: str


@dataclass
class _Uses:
    """What a test uses. `imported` has the names from outside tests/, whose code all trees share."""

    statements: list[Summary] = field(default_factory=list)
    imported: set[str] = field(default_factory=set)
    internals: set[str] = field(default_factory=set)


class Tree:
    """The tests of a checkout or of an extracted release. `generated` has sources that are not on the disk."""

    def __init__(self, root: Path, generated: Mapping[str, str] | None = None) -> None:
        self._root, self._generated = root, generated or {}
        self._modules: dict[str, Module | None] = {}

    def functions(self, path: str) -> dict[str, Function]:
        """Return the test functions of a file, by node id."""
        module = self._module(path)
        assert module is not None
        return {f"{path}::{name}": self._function(_Place(path, name), marks) for name, marks in module.tests.items()}

    def _function(self, test: _Place, marks: set[str]) -> Function:
        uses = self._uses(test)
        shared = set(uses.imported)
        if any(each.names & {"__file__", "ROOT"} for each in uses.statements):
            shared.update(self._data_hashes({text for each in uses.statements for text in each.strings}))
        return Function(
            fingerprint=_hash(shared | {each.dump for each in uses.statements}),
            fingerprint_of_all_cases=_hash(shared | {each.dump_of_all_cases for each in uses.statements}),
            internals=frozenset(uses.internals),
            is_outside_ci=not marks.isdisjoint(OUTSIDE_CI),
            is_only_in_all=ONLY_IN_ALL in marks,
        )

    def _uses(self, test: _Place) -> _Uses:
        files = [test.file, *(f"{folder.as_posix()}/conftest.py" for folder in Path(test.file).parents[:-1])]
        pending = [test, *(_Place(file, _IMPLICIT) for file in files)]
        uses, seen = _Uses(), set[_Place]()
        while pending:
            place = pending.pop()
            if place in seen or (module := self._module(place.file)) is None:
                continue
            seen.add(place)
            found = module.implicit if place.name == _IMPLICIT else module.bindings.get(place.name, ())
            statements = [summary(each) for each in found]
            imports = [module.imports[place.name]] if place.name in module.imports else []
            for statement in statements:
                imports += statement.imports
                pending += [_Place(place.file, name) for name in statement.names]
                pending += [each for fixture in statement.fixtures for each in self._providers(fixture, files)]
            pending += [definition for each in imports for definition in self._definitions(each)]
            outside = {each.dotted for each in imports if each.module.split(".")[0] != "tests"}
            uses.statements += statements
            uses.imported |= outside
            if place.file not in STARTERS:
                uses.internals.update(filter(is_internal, outside), *(each.internals for each in statements))
        return uses

    def _providers(self, fixture: str, files: list[str]) -> Iterator[_Place]:
        """Yield the places where pytest looks for a fixture, up to the first definition that hides the others."""
        for file in files:
            yield _Place(file, fixture)
            if (module := self._module(file)) is not None and module.hides_outer_fixture(fixture):
                return

    def _definitions(self, imported: Import) -> list[_Place]:
        """Return the definitions behind an import from tests/. The import of a whole module uses all of them."""
        if imported.module.split(".")[0] != "tests":
            return []
        file = f"{imported.dotted.replace('.', '/')}.py"
        if (whole := self._module(file)) is not None:
            return [_Place(file, name) for name in whole.bindings]
        return [_Place(f"{imported.module.replace('.', '/')}.py", imported.name)] if imported.name else []

    def _data_hashes(self, strings: set[str]) -> Iterator[str]:
        for name in {text.rpartition("/")[2] for text in strings}:
            for path in self._data_files.get(name, ()):
                yield f"{path.name} {_content_hash(path)}"

    @cached_property
    def _data_files(self) -> dict[str, list[Path]]:
        """The files below tests/ by their own name, and by the name of their folder if that is one for data."""
        files = defaultdict[str, list[Path]](list)
        for path in (self._root / "tests").rglob("*"):
            if _is_data(path.relative_to(self._root)) and path.is_file():
                files[path.name].append(path)
                if path.parent.name == "projects" or path.parent.parent.name == "data":
                    files[path.parent.name].append(path)
        return files

    def _module(self, path: str) -> Module | None:
        if path not in self._modules:
            file = self._root / path
            source = self._generated.get(path) or (file.read_text("utf-8") if file.is_file() else None)
            self._modules[path] = None if source is None or path in _RUNNER else _parse(source)
        return self._modules[path]


def _is_data(path: Path) -> bool:
    if "__pycache__" in path.parts or path.as_posix() in _RUNNER:
        return False
    # A test that names a conftest.py or a test file writes its own, unless it copies one from a folder of projects.
    is_written_by_tests = path.name in ("README.md", "conftest.py", "__init__.py") or path.match("test_*.py")
    return not is_written_by_tests or not {"projects", "apps", "data"}.isdisjoint(path.parts)


def _hash(parts: Iterable[str]) -> str:
    return hashlib.sha256("\n".join(sorted(parts)).encode()).hexdigest()


@cache
def _content_hash(path: Path) -> str:
    """Hash a data file. The comments and docstrings of a Python program are left out."""
    content = path.read_bytes()
    return hashlib.sha256(dump_of_program(content).encode() if path.suffix == ".py" else content).hexdigest()
