"""klamm's `NamedTuple` behaves like `typing.NamedTuple`, which is what type checkers see."""

from __future__ import annotations

import copy
import inspect
import pickle
import typing

import pytest

from klamm.tuples import NamedTuple

T = typing.TypeVar("T")


class Own(NamedTuple):
    """A docstring."""

    topic: str
    index: int = 0
    replicas: tuple[int, ...] = (1,)

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.index}"


class Standard(typing.NamedTuple):
    topic: str
    index: int = 0
    replicas: tuple[int, ...] = (1,)


class Box(NamedTuple, typing.Generic[T]):
    first: T
    second: T
    third: T


@pytest.mark.parametrize("kind", [Own, Standard])
def test_both_behave_alike(kind: type[Own]) -> None:
    value = kind("a", replicas=(2,))
    assert value == ("a", 0, (2,)) == (value.topic, value.index, value.replicas)
    assert hash(value) == hash(("a", 0, (2,)))
    assert repr(value) == f"{kind.__name__}(topic='a', index=0, replicas=(2,))"
    assert value._asdict() == {"topic": "a", "index": 0, "replicas": (2,)}
    assert kind._fields == kind.__match_args__ == tuple(inspect.signature(kind).parameters) == tuple(value._asdict())
    assert kind._field_defaults == {"index": 0, "replicas": (1,)}
    assert typing.get_type_hints(kind) == {"topic": str, "index": int, "replicas": tuple[int, ...]}
    for same in (pickle.loads(pickle.dumps(value)), copy.deepcopy(value), kind._make(value), value._replace()):
        assert type(same) is kind and same == value
    assert value._replace(index=3) == ("a", 3, (2,))
    with pytest.raises((TypeError, ValueError), match="size"):
        value._replace(size=1)
    with pytest.raises(TypeError, match=rf"{kind.__name__}\.__new__\(\) missing .* 'topic'"):
        kind()
    for name in ("topic", "other"):
        with pytest.raises(AttributeError):
            setattr(value, name, "b")


def test_methods_and_type_parameters() -> None:
    assert (Own("a").name, Own.__doc__) == ("a-0", "A docstring.")
    assert Box[int](1, third=3, second=2) == (1, 2, 3)  # as many fields as `Own`, with other names


def test_defaults_come_last() -> None:
    with pytest.raises(TypeError, match="Wrong: a field without a default"):

        class Wrong(NamedTuple):
            first: int = 0
            second: int


def test_a_class_without_fields() -> None:
    class Started(NamedTuple):
        pass

    assert (Started(), repr(Started())) == ((), "Started()")
