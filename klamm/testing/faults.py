"""`Fault`: a test's handle for a fault rule."""

from __future__ import annotations

import contextlib
from types import TracebackType
from typing import TYPE_CHECKING, Self

from klamm.control.errors import ClusterError
from klamm.findings import Kind
from klamm.testing.doubts import warn_if_caught
from klamm.testing.threads import in_background

if TYPE_CHECKING:
    from klamm.control.results import RuleState
    from klamm.testing import Cluster


class Fault:
    """A fault rule that `Cluster.fault` has added.

    Used with `with` or `async with`, the rule is removed at the end of the block. If it was never applied, leaving the
    block raises AssertionError, unless the rule is `optional`. If the block raises an exception itself, that gets a
    note instead, and a test that catches it gets a warning. The pytest plugin fails a test with an unused rule that has
    no block. Without the plugin, that gives a warning too.

    Example:
        ```python
        with cluster.fault("lose_response", api="Produce") as fault:
            run_my_producer()
        assert fault.hits == 1
        ```
    """

    def __init__(self, cluster: Cluster, rule_id: int) -> None:
        self.cluster, self.id = cluster, rule_id
        self._removed: RuleState | None = None

    def __repr__(self) -> str:
        return f"<Fault {self.id}>"

    def _state(self) -> RuleState:
        return self._removed or self.cluster.wait(fault=self.id, hits=0)

    @property
    def hits(self) -> int:
        """The number of requests to which the rule was applied, in the whole cluster."""
        return self._state()["hits"]

    def clear(self) -> int:
        """Remove the rule, release the requests that it holds or delays, and return its hits. Can be called again."""
        if self._removed is None:
            (self._removed,) = self.cluster.clear(self.id)["rules"]
        return self.hits

    def failure(self) -> str:
        """Return an explanation if a required rule was never applied or its control has failed, and otherwise ""."""
        from klamm.control.disruptions.rule_checks import judge_rule

        return finding.text if (finding := judge_rule(self._state(), may_be_unused=False)) else ""

    def __enter__(self) -> Self:
        self.cluster._rules_in_blocks.add(self.id)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        with contextlib.nullcontext() if error is None else contextlib.suppress(ClusterError):
            self.cluster._rules_in_blocks.discard(self.id)
            # The state of a cleared rule is known, so its cluster need not be running.
            with contextlib.suppress(ClusterError) if self._removed else contextlib.nullcontext():
                (state,) = self.cluster.control("clear", id=self.id, is_judged=True)["rules"]
                self._removed = self._removed or state
            if not (failure := self.failure()):
                return
            if error is None:
                warn_if_caught(Kind.HIDDEN_FAILURE, f"a check has failed, even if the test passes: {failure}")
                raise AssertionError(failure)
            error.add_note(failure)
            warn_if_caught(Kind.HIDDEN_FAILURE, f"{failure}. Its block has raised {error!r}")

    async def __aenter__(self) -> Self:
        return self.__enter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        await in_background(lambda: self.__exit__(kind, error, trace), is_cleanup=True)
