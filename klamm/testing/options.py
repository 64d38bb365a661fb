"""Converts and checks the arguments of `Cluster`."""

from __future__ import annotations

from collections.abc import Mapping
from operator import index
from typing import TYPE_CHECKING, Any

from klamm import testing
from klamm.control.declarations import Duration
from klamm.launch.spec import ClusterSpec

if TYPE_CHECKING:
    from klamm.engine.choice import KafkaChoice


def as_number(value: Any) -> Any:
    """Convert a string of digits to an int. Other values are returned unchanged, for the spec to check."""
    return int(value) if isinstance(value, str) and value.isascii() and value.strip().isdigit() else value


def as_integer(name: str, value: Any) -> int:
    try:
        return index(as_number(value))
    except TypeError:
        raise TypeError(f"{name} must be a whole number, not {value!r}") from None


def check_inline_seed(spec: ClusterSpec) -> None:
    """Validate the seed, topics and groups that are given as Python data. Raises ValueError or OSError."""
    if isinstance(spec.seed, Mapping) or spec.groups or any(isinstance(each, Mapping) for each in spec.topics):
        from klamm.launch.initial_topics import initial_seed

        initial_seed(spec, {})


def start_timeout_s(given: Duration | None) -> float | None:
    """Return `start_timeout` in seconds. Raises ControlError."""
    if given is None:
        return None
    from klamm.control.arguments import duration_ms

    return duration_ms("start_timeout", given) / 1000


def kafka_of(engine: object, provider: object, home: object) -> KafkaChoice | None:
    """Return the Kafka release and provider that these arguments and pytest's options select. Raises ValueError.

    Returns None if the engine is klamm.
    """
    given = {"engine": engine, "provider": provider, "kafka_home": home}
    given = {name: value for name, value in given.items() if value is not None}
    if given in ({}, {"engine": "klamm"}) and (given or not testing.hook.engine_choice):
        return None
    from klamm.engine.choice import kafka_choice

    return kafka_choice(given, testing.hook.engine_choice)
