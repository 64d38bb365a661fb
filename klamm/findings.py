"""The kinds of mistakes that klamm recognizes, and the one way to go on in spite of one.

A judge returns a `Finding` if it has evidence of a mistake that klamm cannot put right. The caller passes all findings
to `Allowed.enforce` before it changes anything. A control adds them to `call.findings` instead.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum
from typing import Final

from klamm.tuples import NamedTuple

_STOPS: Final = "stops"
_WARNS: Final = "warns"


class Kind(Enum):
    """The table of kinds, which the manual lists. A kind only warns if correct use can look the same."""

    # Writing records
    FOREIGN_SCHEMA = _STOPS, "A record's schema id is missing in the target's registry, or means another schema there."
    UNENCODED = _STOPS, "The topic has a schema, but the record is not encoded with it."
    OTHER_MESSAGE = _STOPS, "A Protobuf value would be written as another message than the topic's records."
    KEY_PLACEMENT = _STOPS, "A key would get records in two partitions."
    ORDER = _STOPS, "A key's old value could arrive after its new one."
    OWN_RECORDS = _STOPS, "A topic would get its own records again."
    RETENTION = _STOPS, "Records are so old that the topic's next retention check could delete them."
    INPUT_FORMAT = _STOPS, "The input has another format than the options say."
    UNCHECKED_SCHEMA = _WARNS, "A record has a schema id, but klamm cannot confirm what it means in the target."

    # Reading records
    FILTER = _STOPS, "A filter is evidently mistaken. A plain `consume` still prints its result."
    LOSSY_OUTPUT = _WARNS, "Plain lines hide a tombstone or split a value, which harms only some of their readers."
    INCOMPLETE = _STOPS, "A result lacks a part. It is still printed."

    # Checking a schema
    SIMILAR_SUBJECT = _STOPS, "A check or a level is for a missing subject whose name is almost that of another."

    # Starting a broker
    RESEEDING = _STOPS, "A seed's records have changed, and seeding the topic again would delete other records."
    PUBLIC_PASSWORDS = _STOPS, "Other machines could log in with the passwords that the manual publishes."
    MISSING_PROTECTION = _STOPS, "A setting asks for an authorizer or a policy that klamm cannot run."

    # Checks of a test
    MISTYPED_TOPIC = _STOPS, "A checked topic is missing or empty, and the test evidently means another."
    UNREAD_INPUT = _STOPS, "Nobody has read the test's input. The control keeps waiting for that."
    UNREAD_TOPIC = _WARNS, "`expect` has passed, but nobody has read one of the topics that the test has written."
    SKIPPED_INPUT = _STOPS, "A group has no lag only because it has started after the test's input."
    HIDDEN_RECORDS = _STOPS, "Committed records lie behind an open transaction. The control keeps waiting for them."
    LATE_RECORD = _STOPS, "A record has arrived after `expect`, or provably too late for `max_records` to count it."
    EARLY_CHECK = _WARNS, "A check of `max_records` may have returned too early."
    DROPPED_RECORD = (
        _STOPS,
        "A share group has run out of delivery attempts for a record, and the test has not noticed.",
    )
    EARLIER_DATA = _STOPS, "`reset` would delete undeclared data that a data directory had at startup."
    MISTYPED_NAME = _WARNS, "`events` or `requests` has found nothing for a name that is a typo for another."
    ABSENT_MEMBER = _WARNS, "A static member counts for a wait, although it is not connected."
    DOUBTFUL_FILTER = _WARNS, "`where` matches every record, or may have missed one by mistake."
    STALE_RESULT = _WARNS, "A control could not wait for all writes and commits that clients have been told of."
    PARTIAL_LIST = _WARNS, "`events`, `settlements`, or an application's `output` lacks some entries."

    # Arguments of a control
    TIME_UNIT = _WARNS, "A time or a duration seems to have another unit, as in `timeout=5000`."
    CHANGED_VALUE = _WARNS, "A consumer may get something else than the value or timestamp that `produce` was given."
    SCHEMA_NOTE = _WARNS, "A schema file refers to a schema that has no file, so klamm has used the registry's."
    FOREIGN_HANDLE = _WARNS, "A fault rule or a snapshot belongs to another cluster."

    # Failures and fault rules
    UNUSED_RULE = _STOPS, "A test's fault rule was never applied, or its control has failed."
    UNUSED_SHARED_RULE = _WARNS, "A fault rule was never applied, but may be meant for other tests, or to stay unused."
    UNNOTICED_CORRUPTION = _STOPS, "A consumer has read past a `corrupt` batch, because it checks no CRC."
    PARTIAL_EFFECT = _WARNS, "A control has had no effect on a part of the cluster, such as a paused broker."
    PARTIAL_COMMIT = _STOPS, "`end_transaction` would commit for a producer that is still connected."
    LOST_REPLICAS = _WARNS, "`pause` or `isolate` leaves a partition without a leader, or too few in-sync replicas."
    ENDED_FAILURE = _WARNS, "`reset` or `restore` has ended a failure that was set up outside all tests and fixtures."
    NOT_RECOVERED = _WARNS, "The end of a test could not run its checks, or undo one of its failures."
    UNCLEAN_STOP = _WARNS, "A node did not stop in time, and was killed."

    # Applications and test runners
    FAILED_SHUTDOWN = _STOPS, "An application has failed while it was stopped."
    DOUBTFUL_SHUTDOWN = _WARNS, "An application may have failed while it was running or stopping."
    EARLIER_CRASH = _STOPS, "A test has passed without a shared application, which has crashed in an earlier test."
    HIDDEN_FAILURE = _WARNS, "A check or a test has failed, but the test has caught that, or a skip hides it."

    def __init__(self, effect: str, meaning: str) -> None:
        self.effect, self.meaning, self.stops = effect, meaning, effect == _STOPS

    def __str__(self) -> str:
        """Return the name that users write, such as `foreign-schema`."""
        return self.name.lower().replace("_", "-")


IN_SEEDS: Final = (Kind.FOREIGN_SCHEMA, Kind.KEY_PLACEMENT, Kind.RETENTION, Kind.UNCHECKED_SCHEMA, Kind.RESEEDING)
"""The kinds that a seed's key `allow` accepts."""
IN_TESTS: Final = (
    Kind.MISTYPED_TOPIC, Kind.FILTER, Kind.UNREAD_INPUT, Kind.SKIPPED_INPUT, Kind.HIDDEN_RECORDS, Kind.LATE_RECORD,
    Kind.DROPPED_RECORD, Kind.UNNOTICED_CORRUPTION, Kind.PARTIAL_COMMIT, Kind.EARLIER_CRASH, Kind.EARLIER_DATA,
)  # fmt: skip
"""The kinds that a control or a test can allow. An unused rule has `optional` instead, and a shutdown `stop_status`."""
AT_STARTUP: Final = (*IN_SEEDS, Kind.PUBLIC_PASSWORDS, Kind.MISSING_PROTECTION, *IN_TESTS)
"""The kinds that the cluster option `allow` accepts. Those of tests then hold for all tests on that cluster."""


class Finding(NamedTuple):
    """`text` states the evidence and, where there is one, the remedy. It has no final full stop."""

    kind: Kind
    text: str


class Refusal(ValueError):
    """Findings have stopped an action. The message has each one's cause and way out."""

    def __init__(self, message: str, findings: list[Finding]) -> None:
        super().__init__(message)
        self.findings = findings


AS_OPTION: Final = "--allow {}"
AS_ARGUMENT: Final = 'allow=["{}"]'
AS_JSON: Final = '"allow": ["{}"]'


class Allowed(NamedTuple):
    """The kinds that a user has allowed. `syntax` shows how to allow one in the interface that is in use."""

    kinds: frozenset[Kind] = frozenset()
    syntax: str = AS_OPTION

    def enforce(self, findings: Iterable[Finding]) -> list[Finding]:
        """Return the findings that only warn. Raises Refusal for those that stop. Allowed ones do neither."""
        remaining = [each for each in findings if each.kind not in self.kinds]
        if stopping := [each for each in remaining if each.kind.stops]:
            raise Refusal("\n".join(map(self.with_way_out, stopping)), stopping)
        return remaining

    def with_way_out(self, finding: Finding) -> str:
        purpose = "To go on anyway" if finding.kind.stops else "To hide this warning"
        stop = "" if finding.text.endswith("?") else "."
        return f"{finding.text}{stop} {purpose}: {self.syntax.format(finding.kind)}"


def parse_kinds(names: Iterable[str], possible: Iterable[Kind]) -> frozenset[Kind]:
    """Parse names of kinds, which commas may join. Raises ValueError for one that is not `possible` in this place."""
    by_name = {str(kind): kind for kind in possible}
    wanted = [name.strip() for text in names for name in text.split(",")]
    for name in wanted:
        if name not in by_name:
            raise ValueError(f"{name!r} is not a kind of finding that can be allowed here: use {', '.join(by_name)}")
    return frozenset(by_name[name] for name in wanted)


def in_test(finding: Finding) -> str:
    """Return a finding's text for a test, with the way out if `allow` is one."""
    if finding.kind not in IN_TESTS:
        return finding.text
    reason, *records = finding.text.split("\n")
    return "\n".join([Allowed(syntax=AS_ARGUMENT).with_way_out(Finding(finding.kind, reason)), *records])
