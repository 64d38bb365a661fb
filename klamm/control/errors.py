"""The exceptions and warnings of test clusters and controls, and their HTTP statuses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.findings import Finding

BAD_ARGUMENT: Final = 400
NOT_FOUND: Final = 404
TIMED_OUT: Final = 408
CONFLICT: Final = 409
"""The HTTP status for a control that the cluster's current state or configuration does not allow."""
UNEXPECTED: Final = 417
"""The HTTP status for a failed assertion: an unexpected record, or a finding that stops."""
NOT_OFFERED: Final = 501
"""The HTTP status for a control that the cluster's engine, Apache Kafka, does not support."""
WARNINGS_HEADER: Final = "Klamm-Warnings"
"""The HTTP response header that has a control's warnings, as a JSON array of strings."""


class KlammWarning(UserWarning):
    """A test may be passing without having checked what it means to, and klamm cannot tell.

    The warning becomes an error only with a filter that names this class, not with a general one such as `-W error`.
    `KLAMM_FAIL_ON_WARNINGS=1` does the same.

    Example:
        ```python
        warnings.simplefilter("error", KlammWarning)
        ```
    """

    kind = ""
    """The kind of finding, such as "stale-result"."""


class Warned(NamedTuple):
    """A control's result with the findings for its caller. `Cluster` and the control port pass them on separately."""

    result: Any
    findings: list[Finding]


class ClusterError(RuntimeError):
    """The cluster could not be started, or is not running."""

    reason = ""
    """The message without its opening words, which name the failed control or startup. It may be empty."""


class ApplicationError(RuntimeError):
    """The application under test could not be started or stopped, or a command has exited with an error."""


class ControlError(ClusterError):
    """A control has failed."""

    def __init__(self, status: int, message: str, saw: Any = None, *, prefix: str = "") -> None:
        """`prefix` is the beginning of the message that names the control. The timeline omits it."""
        super().__init__(status, prefix + message, saw)
        self.message, self.reason = prefix + message, message
        self.status = status
        """The HTTP status, for example 404 for an unknown topic and 408 for a timeout."""
        self.saw = saw
        """The state that the control last observed, as plain data, or None."""

    def __str__(self) -> str:
        return self.message


class ControlTimeoutError(ControlError, TimeoutError):
    """A control has timed out. The message says what it was waiting for. This is also a `TimeoutError`."""

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.status, self.message, self.saw)  # OSError would pickle other attributes


class ExpectationError(ControlError, AssertionError):
    """`expect` has failed, or klamm has evidence that a check would pass by mistake. It is an `AssertionError` too."""

    def __init__(self, status: int, message: str, saw: Any = None, *, prefix: str = "", details: str = "") -> None:
        super().__init__(status, "\n".join(filter(None, [message, details])), saw, prefix=prefix)
        self.reason = message


class NotYet(Exception):
    """Tells `ControlCall.retry` to try again. `reason` says what is missing: "group g has 1 member, not 2"."""

    def __init__(self, reason: str, saw: Any = None) -> None:
        super().__init__(reason, saw)
        self.reason, self.saw = reason, saw
