"""Prints `klamm.testing`, the message classes and the names on stdin, with their members and signatures."""

from __future__ import annotations

import inspect
import json
import pkgutil
import re
import sys
from collections.abc import Iterable, Iterator
from importlib import import_module
from types import ModuleType
from typing import Any, Final, Literal, get_args, get_origin, is_typeddict

from klamm import testing
from klamm.kproto import errors, messages

Entries = Iterator[tuple[str, list[str]]]
_PROTOCOLS: Final = ("__enter__", "__aenter__", "__iter__", "__len__", "__getitem__")


def _signature(subject: str, function: Any, *, has_self: bool) -> Entries:
    parameters = list(inspect.signature(function).parameters.values())[has_self:]
    named = [each for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    keywords = [each.name for each in named if each.kind is not each.POSITIONAL_ONLY]
    positions = [f"{at}={each.name}" for at, each in enumerate(named, 1) if each.kind is not each.KEYWORD_ONLY]
    variadic = ["*" if each.kind is each.VAR_POSITIONAL else "**" for each in parameters if each not in named]
    yield f"{subject}() takes", keywords + positions + variadic
    yield f"{subject}() requires", [each.name for each in named if each.default is each.empty]


def _class(subject: str, cls: type) -> Entries:
    if is_typeddict(cls):
        yield f"{subject} keys", list(cls.__annotations__)
        return
    own = [base for base in cls.__mro__ if base.__module__.startswith("klamm")]
    # The names of klamm's internal base classes may change, but a test can catch an exception by any of them.
    yield (
        f"{subject} is",
        [each.__name__ for each in cls.__mro__[1:-1] if each not in own or issubclass(cls, Exception)],
    )
    yield f"{subject} fields", [f"{at}={name}" for at, name in enumerate(getattr(cls, "_fields", ()), 1)]
    members = {name: member for base in reversed(own) for name, member in vars(base).items()}
    attributes = {name for base in own for name in (*_assigned(base), *vars(base).get("__annotations__", ()))}
    for name in attributes | members.keys():
        member = members.get(name)
        if name.startswith("_") and name not in _PROTOCOLS:
            continue
        if inspect.isfunction(member) or isinstance(member, classmethod | staticmethod):
            yield from _signature(f"{subject}.{name}", getattr(cls, name), has_self=inspect.isfunction(member))
        else:
            yield f"{subject}.{name}", []
    # Users get the objects of the other classes from a cluster, so those constructors are internal.
    if cls.__name__ in ("Cluster", "WireClient"):
        yield from _signature(subject, cls, has_self=False)


def _assigned(cls: type) -> list[str]:
    """Return the attributes that a class's constructor sets."""
    constructor = vars(cls).get("__init__")
    source = inspect.getsource(constructor) if inspect.isfunction(constructor) else ""
    return re.findall(r"self\.(\w+)(?=[^=\n(]* = )", source)


def _described(name: str, value: Any) -> Entries:
    subject = f"python {name}"
    yield subject, list(_choices(value))
    if isinstance(value, ModuleType):
        for member, each in vars(value).items():
            if isinstance(each, type) and each.__module__ == name and not member.startswith("_"):
                yield from _described(f"{name}.{member}", each)
    elif inspect.isfunction(inspect.unwrap(value)):
        yield from _signature(subject, value, has_self=False)
    elif inspect.isclass(value) and get_origin(value) is None and value.__module__.startswith("klamm"):
        yield from (
            (each, items) for each, items in _class(subject, value) if items or not each.endswith((" is", " fields"))
        )


def _choices(alias: Any) -> Iterator[str]:
    """Yield the values of each `Literal` in a type alias."""
    for each in get_args(alias):
        yield from [str(each)] if get_origin(alias) is Literal else _choices(each)


def _message_classes() -> Entries:
    for found in pkgutil.iter_modules(messages.__path__, f"{messages.__name__}."):
        members = vars(import_module(found.name)).items()
        names = [name for name, each in members if isinstance(each, type) and not name.startswith("_")]
        yield (
            f"python {found.name} classes",
            [name for name in names if name.endswith(("Request", "Response", "Record"))],
        )


def surface(names: Iterable[str]) -> dict[str, list[str]]:
    entries = dict(_message_classes())
    entries |= {f"python {errors.__name__}.{name}": [] for name in vars(errors) if re.fullmatch("[A-Z][A-Z_]+", name)}
    for name in {*names, *(f"klamm.testing.{each}" for each in testing.__all__)}:
        if not name.startswith(messages.__name__):
            try:
                value = pkgutil.resolve_name(name)
            except (ImportError, AttributeError):
                continue  # the check reports it as gone
            entries.update(_described(name, value))
    return entries


if __name__ == "__main__":
    print(json.dumps(surface(json.load(sys.stdin))))
