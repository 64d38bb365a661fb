"""The timeline of a cluster's controls and notes, for the report, and the `note` control.

The timeline belongs to the process that started the nodes, so it survives their restarts. A reset does not clear it.
"""

from __future__ import annotations

import reprlib
from collections import deque
from collections.abc import Iterable, Mapping
from enum import Enum, auto
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Literal

from klamm.control.declarations import Declaration, Effect
from klamm.control.errors import BAD_ARGUMENT, TIMED_OUT, ControlError
from klamm.proxy.secrets import HIDDEN, is_secret_setting, redact
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.scopes import Scope

_OUTPUT_MAX: Final = 100_000
_KEPT: Final = 1000
_TEXT_MAX: Final = 1000
_ARGUMENTS_MAX: Final = 50
"""More than any control takes. The limit is for a `fault` with unknown keys, which is listed before it fails."""
_STARTS, _ENDED, _STOPPED = " starts", " has ended without an error", "the test stops "
"""The phrases that all packages put around an application's name in their notes."""
_ENDED_MAX: Final = 3
ENDED_INTRO: Final = "; note that "
"""Separates a timeout's reason from the applications that have ended."""


class _ShortRepr(reprlib.Repr):
    """Abbreviates an argument, and hides secrets at any depth, by their key or by their form."""

    def repr1(self, x: Any, level: int) -> str:
        if x is None or isinstance(x, bool):  # as in JSON, because the reader may use any language
            return "null" if x is None else str(x).lower()
        if isinstance(x, Mapping):
            is_named = any(_is_secret_name(x.get(key)) for key in ("key", "name"))  # {"key": "password", "value": ...}
            x = {
                key: HIDDEN if _is_secret_name(key) or (is_named and key == "value") else x[key]
                for key in islice(x, self.maxdict + 1)
            }
        elif isinstance(x, list | tuple):
            items = [x[0], HIDDEN] if len(x) == 2 and _is_secret_name(x[0]) else x[: self.maxlist + 1]  # a header
            x = tuple(items) if isinstance(x, tuple) else list(items)
        elif isinstance(x, str):  # redacted first, because an abbreviation could keep a secret and drop its name
            x = redact(x[:_TEXT_MAX])
        elif isinstance(x, bytes | bytearray):
            x = redact(x[:_TEXT_MAX].decode("latin-1")).encode("latin-1")
        return super().repr1(x, level)

    def repr_instance(self, x: Any, level: int) -> str:
        try:
            text = repr(x) if isinstance(x, bytes) else redact(repr(x)[:_TEXT_MAX])
        except Exception:  # a broken __repr__ must not fail the control
            text = f"<{type(x).__name__}>"
        return text if len(text) <= self.maxother else f"{text[: self.maxother - 3]}..."


def _is_secret_name(name: object) -> bool:
    if isinstance(name, bytes):
        name = name[:_TEXT_MAX].decode("latin-1")
    return isinstance(name, str) and is_secret_setting(name[:_TEXT_MAX])


_SHORT: Final = _ShortRepr()
_SHORT.maxstring = _SHORT.maxother = 60


class Event(Enum):
    """What a note says about the application under test."""

    ENDED = auto()
    """It has returned by itself, without an error."""
    EXITED = auto()
    """Its process has exited during a search, which restarts it."""
    SIGNALLED = auto()
    """A search has killed it or has sent it SIGTERM, or has disrupted its broker or its disk."""
    DEPENDENCY = auto()
    """A search has disrupted its connection to a database or another dependency."""


class Entry(NamedTuple):
    """An event in the timeline. Only people read its `text`; code reads the other fields.

    A control has its name in `control`. All other kinds have a `message`.
    """

    time: int
    kind: Literal["control", "fault", "group", "note"]
    message: str = ""
    control: str = ""
    arguments: tuple[tuple[str, str], ...] = ()
    """A control's arguments by name. They are abbreviated, and any secret is hidden."""
    topic: str | None = None
    group: str | None = None
    status: int | None = None
    """The HTTP status of a control that has failed. `message` is then the reason."""
    began_ms: int | None = None
    """When a control that has failed was called."""
    is_cause: bool = False
    event: Event | None = None
    rule_id: int | None = None
    """The fault rule that was applied."""
    effect: Effect | None = None
    is_explained: bool = False
    """Whether it is a wait or a read, whose failure the report explains."""
    scope: Scope | None = None
    """The scope of a control or a note."""

    @property
    def has_failed(self) -> bool:
        return self.status is not None

    @property
    def text(self) -> str:
        if self.kind != "control":
            return self.message
        call = " ".join([self.control, *(f"{name}={value}" for name, value in self.arguments)])
        return (f"{call} failed: {self.message}" if self.has_failed else call)[:_TEXT_MAX]

    def is_after(self, time_ms: int) -> bool:
        """Return whether the entry belongs to the time after `time_ms`.

        A wait that an earlier test has abandoned does not, even if it times out later.
        """
        return (self.time if self.began_ms is None else self.began_ms) > time_ms


class FailedWaits(NamedTuple):
    """Whether a wait or read has failed, and the topics and groups that the failed ones were about."""

    has_failed: bool
    topics: list[str]
    groups: list[str]


def failed_waits(entries: Iterable[Entry]) -> FailedWaits:
    failed = [each for each in entries if each.has_failed and each.is_explained]
    topics = {each.topic for each in failed if each.topic and not each.group}
    return FailedWaits(bool(failed), sorted(topics), sorted({each.group for each in failed if each.group}))


class Timeline:
    """The latest entries, in the order in which they were added."""

    def __init__(self) -> None:
        self.entries = deque[Entry](maxlen=_KEPT)
        self.reset_ms = 0
        """The time of the last reset."""
        self.has_moved_on = True
        """Whether the test has done anything but clean up since a wait has timed out."""
        self.ended: dict[str, str] = {}
        """The note of each application that has ended by itself, by its name, until the test stops or restarts it."""

    def follow_applications(self, text: str, *, has_ended: bool) -> None:
        """Update `ended` from the text of a note."""
        if has_ended:
            self.ended[text.removesuffix(_ENDED)] = text
            if len(self.ended) > _KEPT:
                del self.ended[next(iter(self.ended))]
        elif text.endswith(_STARTS):
            self.ended.pop(text.removesuffix(_STARTS), None)
        elif text.startswith(_STOPPED):
            self.ended.pop(text.removeprefix(_STOPPED), None)

    def ended_text(self) -> str:
        """Return the end of a timeout's message, which names the applications that have ended, or ""."""
        texts = [f"{text:.200}" for text in list(self.ended.values())[-_ENDED_MAX:]]
        return ENDED_INTRO + ", and ".join(texts) if texts else ""


def add_control(
    call: ControlCall,
    control: Declaration,
    arguments: Mapping[str, Any],
    error: ControlError | None = None,
    began_ms: int | None = None,
) -> None:
    """Record a control with the arguments that its caller has given, or with `error` its failure."""
    cluster = call.cluster
    if control.effect is Effect.WRITE and not arguments.keys() & {"value", "values", "records"}:
        arguments = {**arguments, "value": None}
    shown = tuple(
        (key[:_TEXT_MAX], HIDDEN if _is_secret_name(key) else _shown(value)[:_TEXT_MAX])
        for key, value in islice(arguments.items(), _ARGUMENTS_MAX)
    )
    topic, group = (each if isinstance(each := arguments.get(key), str) else None for key in ("topic", "group"))
    entry = Entry(cluster.clock.time_ms(), "control", control=control.name, arguments=shown, topic=topic, group=group)
    entry = entry._replace(effect=control.effect, is_explained=control.is_explained, scope=call.scope)
    if error is not None:  # the line has the control's name already
        reason = redact(error.reason[: 2 * _TEXT_MAX])
        entry = entry._replace(message=reason, status=error.status, began_ms=began_ms)
    cluster.singleton(Timeline).has_moved_on |= not control.rolls_back and control.effect is not Effect.UNDO
    entries = cluster.singleton(Timeline).entries
    if (
        entry.has_failed and entries and entries[-1].text == entry.text and entries[-1].scope is call.scope
    ):  # the caller is polling
        entries.pop()
    entries.append(entry)


def _shown(value: object) -> str:
    is_word = isinstance(value, str) and len(value) < 250 and value.isprintable() and value.split() == [value]
    return redact(str(value)) if is_word else _SHORT.repr(value)


async def note(
    call: ControlCall,
    *,
    text: str,
    is_cause: bool = False,
    topic: str | None = None,
    is_recorded: bool = True,
    output: str | None = None,
    has_ended: bool = False,
    event: Event | None = None,
    is_timeout: bool = False,
) -> results.TimelineEntry:
    """Add a note. With `is_timeout` or a `topic`, it stands for a wait in the test's process that has timed out."""
    is_timeout = is_timeout or bool(topic)
    timeline = call.cluster.singleton(Timeline)
    if not is_recorded:
        if output is not None:
            raise ControlError(BAD_ARGUMENT, "output has no effect with is_recorded=false: pass it as the text")
        text = redact(text[-_OUTPUT_MAX:])
        if text.startswith(_STOPPED):  # the application had ended, so the timeline needs no line for its stop
            timeline.follow_applications(text, has_ended=False)
        return {"time": call.cluster.clock.time_ms(), "kind": "note", "text": text}
    timeline.follow_applications(redact(text[:_TEXT_MAX]), has_ended=has_ended)
    ending = timeline.ended_text() if is_timeout else ""
    if output and output.strip():
        from klamm.control.tracking.crash_output import quote

        text = f"{text}. {quote(redact(output[-_OUTPUT_MAX:]))}"
    entry = Entry(
        call.cluster.clock.time_ms(),
        "note",
        redact(text[: 2 * _TEXT_MAX])[: _TEXT_MAX - len(ending)] + ending,
        control="note",
        topic=topic,
        status=TIMED_OUT if is_timeout else None,
        is_cause=is_cause,
        event=Event.ENDED if has_ended else event,
        is_explained=True,
        scope=call.scope,
    )
    timeline.entries.append(entry)
    call.stands_for_timeout = is_timeout
    result: results.TimelineEntry = {"time": entry.time, "kind": entry.kind, "text": entry.text}
    if ending:
        result["ended"] = ending.removeprefix(ENDED_INTRO)
    return result
