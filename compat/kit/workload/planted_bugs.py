"""For the workload's tests: the server's settings, and the parts from which a test builds a bug."""

from collections.abc import Callable
from typing import Any

import pytest

from compat.kit.guard.rules import structs

SETTINGS = {"group.min.session.timeout.ms": "100", "transaction.abort.timed.out.transaction.cleanup.interval.ms": "200"}
WAITS = pytest.mark.soak("waits for a timeout")


def bug_in(*apis: str, every: int = 1) -> Callable[[Callable[[Any], Any]], Callable[[str, Any], Any]]:
    """Make a function a bug that affects each `every`th request of these APIs."""

    def decorate(function: Callable[[Any], Any]) -> Callable[[str, Any], Any]:
        seen = []

        def bug(api: str, request: Any) -> Any:
            seen.append(api)
            return function(request) if len(seen) % every == 0 else None

        bug.apis, bug.__name__ = apis, function.__name__  # type: ignore[attr-defined]
        return bug

    return decorate


def with_fields(**fields: object) -> Callable[[Any], None]:
    def change(message: Any) -> None:
        for struct in structs(message):
            for name in fields.keys() & {field.name for field in struct.__schema__.fields}:
                setattr(struct, name, fields[name])

    return change
