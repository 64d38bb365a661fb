"""The rule that tells a test of what users see from a test of internals. This module has no I/O.

A test uses internals if it, a fixture or a helper imports or patches a name of klamm that is not public, or reads a
private attribute. Such a test of a release is never run, because internals may change. Three kinds of internal names
do not count, since such a test still checks only the public surface: see `_CLIENT_SIDE`, `_TIMING` and `STARTERS`.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from typing import Final

_PUBLIC: Final = re.compile(r"klamm(\.__version__|\.testing(\.[A-Z]\w*|\.wire\b.*)?|\.control\.results\b.*)?")
_CLIENT_SIDE: Final = re.compile(
    r"klamm\.(cli\.main\.(main|parser)|cli\.kafka_tools\.run_tool"  # the commands' entry points
    r"|(kproto(?!\.message_summary)|client)\b.*"  # the codec, and klamm's own Kafka client
    r"|(system|server\.config)\.addresses\.\w+"  # the parser of HOST:PORT
    r"|.*\.(STANDARD_AUTHORIZER|[A-Z]+_RESOURCE))"  # values that Kafka defines
)
"""The names that stand in for a user's shell or Kafka client."""
_TIMING: Final = ("klamm.control.call.ControlledCluster", "klamm.observations.commits")
"""The names through which fixtures change how long klamm waits."""
STARTERS: Final = ("tests/served_node.py",)
"""The helpers that only start a server in the test's process, to which the test then talks over the network."""
_NOT_PRIVATE: Final = ("_replace", "_asdict", "_fields", "_make")
"""The public attributes of named tuples that begin with an underscore."""
_IMPORT_IN_A_PROGRAM: Final = re.compile(r"\bfrom (klamm[\w.]*) import (\w+(?:, \w+)*)|\bimport (klamm\.[\w.]+)")


def is_internal(name: str) -> bool:
    """Return whether a dotted name is an internal one of klamm."""
    is_allowed = _PUBLIC.fullmatch(name) or _CLIENT_SIDE.fullmatch(name) or name in _TIMING
    return name.split(".")[0] == "klamm" and not is_allowed


def used_without_import(statement: ast.stmt) -> Iterator[str]:
    """Yield the internals that a statement reads as private attributes, patches by name, or has a child import."""
    for node in ast.walk(statement):
        match node:
            case ast.Attribute(owner, name) if re.match("_[^_]", name) and name not in _NOT_PRIVATE:
                if ast.unparse(owner) not in ("self", "sys", "os", "asyncio"):
                    yield f".{name}"
            case ast.Call(ast.Attribute(_, "setattr" | "patch") | ast.Name("patch"), [ast.Constant(str(target)), *_]):
                if target.startswith("klamm."):
                    yield target
            case ast.Attribute(ast.Name("testing"), name) | ast.Call(
                _, [ast.Name("testing"), ast.Constant(str(name)), *_]
            ):
                yield from filter(is_internal, [f"klamm.testing.{name}"])  # after `from klamm import testing`
            case ast.Call(ast.Name("_Removed"), [ast.Constant(str(name))]) if is_internal(name):
                yield name  # trees.py has put this in place of an import
            case ast.Constant(str(text)):
                if "sys.modules" in text and "klamm" in text:  # a child program that lists klamm's loaded modules
                    yield "sys.modules"
                for module, names, whole in _IMPORT_IN_A_PROGRAM.findall(text):
                    imported = [whole] if whole else [f"{module}.{each}" for each in names.split(", ")]
                    yield from filter(is_internal, imported)
