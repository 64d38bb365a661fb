"""The handle of a fault rule in a test."""

from __future__ import annotations

import contextlib
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Self
from weakref import WeakKeyDictionary

from klamm.control.errors import ClusterError

if TYPE_CHECKING:
    from klamm.testing.controls import Controls

CHECKED: Final = WeakKeyDictionary["Controls", set[int]]()
"""The rules of each cluster whose `with` block has ended. The pytest plugin checks the others."""


class Fault:
    """A rule that `Cluster.fault` has added.

    As a context manager, also with `async with`, it is removed at the end of the block. If it has never applied, that
    raises AssertionError, unless the rule is `optional` or the block has raised an exception.
    """

    def __init__(self, controls: Controls, rule_id: int) -> None:
        self._controls, self.id = controls, rule_id
        self._removed: dict[str, Any] | None = None

    def __repr__(self) -> str:
        return f"<Fault {self.id}>"

    @property
    def hits(self) -> int:
        """The number of requests to which the rule has applied, in the whole cluster."""
        return int((self._removed or self._controls.wait(fault=self.id, hits=0))["hits"])

    def clear(self) -> int:
        """Remove the rule, and release what it holds or delays. Returns its hits. Can be called again."""
        if self._removed is None:
            (self._removed,) = self._controls.clear(self.id)["rules"]
        return self.hits

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        CHECKED.setdefault(self._controls, set()).add(self.id)
        with contextlib.suppress(ClusterError) if error is not None else contextlib.nullcontext():
            self.clear()
        if self._removed is not None and not self._removed["hits"] and not self._removed["is_optional"]:
            if error is None:
                raise AssertionError(self._removed["text"])
            error.add_note(self._removed["text"])

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        from klamm.testing.controls import in_background

        __tracebackhide__ = True
        await in_background(lambda: self.__exit__(kind, error, trace))
