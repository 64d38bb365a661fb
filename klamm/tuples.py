"""A replacement for `typing.NamedTuple` whose classes are ten times faster to define.

That matters for startup, because a broker defines over 100 such classes. `typing` compiles every annotation and the
constructor of every class. Here annotations stay strings, and classes with the same number of fields share one compiled
constructor. Instances behave the same, and type checkers see `typing.NamedTuple`.
"""

from __future__ import annotations

from collections import _tuplegetter  # type: ignore[attr-defined]
from collections.abc import Callable, Iterable
from functools import cache
from types import CodeType, FunctionType
from typing import TYPE_CHECKING, Any, Self

_SCOPE = {"_new": tuple.__new__}


@cache
def _template(count: int) -> CodeType:
    names = "".join(f"_{index}, " for index in range(count))
    code: CodeType = eval(f"lambda _cls, {names}: _new(_cls, ({names}))").__code__
    return code


def _constructor(name: str, fields: tuple[str, ...], defaults: dict[str, Any]) -> Callable[..., Any]:
    code = _template(len(fields)).replace(co_varnames=("_cls", *fields), co_qualname=f"{name}.__new__")
    return FunctionType(code, _SCOPE, "__new__", tuple(defaults.values()))


class _Tuple(tuple[Any, ...]):
    __slots__ = ()
    if TYPE_CHECKING:  # or it would be among the annotations of every class
        _fields: tuple[str, ...]

    @classmethod
    def _make(cls, values: Iterable[Any]) -> Self:
        return cls(*values)

    def _replace(self, /, **changes: Any) -> Self:
        changed = tuple.__new__(type(self), map(changes.pop, self._fields, self))
        if changes:
            raise TypeError(f"{type(self).__name__} has no field {', '.join(changes)}")
        return changed

    __replace__ = _replace

    def _asdict(self) -> dict[str, Any]:
        return dict(zip(self._fields, self, strict=True))

    def __repr__(self) -> str:
        return f"{type(self).__name__}({', '.join(f'{name}={value!r}' for name, value in self._asdict().items())})"

    def __getnewargs__(self) -> tuple[Any, ...]:
        return tuple(self)


class _Declaration(type):
    def __new__(mcls, name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> type:
        if not bases:
            return super().__new__(mcls, name, bases, namespace)
        # Since Python 3.14 the key only exists with `from __future__ import annotations`.
        fields = tuple(namespace.get("__annotations__", ()))
        defaults = {field: namespace[field] for field in fields if field in namespace}
        if tuple(defaults) != fields[len(fields) - len(defaults) :]:
            raise TypeError(f"{name}: a field without a default follows one with a default")
        namespace.update(
            {field: _tuplegetter(index, None) for index, field in enumerate(fields)},
            __new__=_constructor(name, fields, defaults),
            __slots__=(),
            __match_args__=fields,
            _fields=fields,
            _field_defaults=defaults,
        )
        return type(name, (_Tuple, *bases[1:]), namespace)


if TYPE_CHECKING:
    from typing import NamedTuple as NamedTuple
else:
    NamedTuple = _Declaration("NamedTuple", (), {})
