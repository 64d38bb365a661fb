"""The differential cases, with one module per API or group of APIs.

`case` registers a function as "module.function".
"""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Callable
from functools import cache

from compat.kit.differential.run import Run

CaseFunction = Callable[[Run], None]
_cases: dict[str, CaseFunction] = {}
SPECIAL: dict[str, str] = {}
"""Maps each case that needs special broker settings to the name of those settings in `compat.kit.pairs.KINDS`."""


def case(function: CaseFunction) -> CaseFunction:
    """Register a function as a case."""
    module = function.__module__.rpartition(".")[2]
    _cases[f"{module}.{function.__name__}"] = function
    return function


def lively_case(function: CaseFunction) -> CaseFunction:
    """Register a case that needs brokers whose log maintenance runs several times a second."""
    return _case_on("lively", function)


def guarded_case(function: CaseFunction) -> CaseFunction:
    """Register a case that needs brokers with an authorizer. The case's client is a super user."""
    return _case_on("guarded", function)


def small_groups_case(function: CaseFunction) -> CaseFunction:
    """Register a case that needs brokers with group.max.size=4."""
    return _case_on("small_groups", function)


def _case_on(kind: str, function: CaseFunction) -> CaseFunction:
    module = function.__module__.rpartition(".")[2]
    SPECIAL[f"{module}.{function.__name__}"] = kind
    return case(function)


def add_case(name: str, function: CaseFunction, kind: str = "") -> None:
    """Register a generated case under `name`. `kind` selects broker settings from `compat.kit.pairs.KINDS`."""
    _cases[name] = function
    if kind:
        SPECIAL[name] = kind


def all_cases() -> dict[str, CaseFunction]:
    """Return the cases of all modules in this folder, by name."""
    _import_all()
    return dict(_cases)


@cache
def _import_all() -> None:
    for module in pkgutil.iter_modules(__path__):
        importlib.import_module(f"{__name__}.{module.name}")
