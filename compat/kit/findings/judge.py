"""Decides which steps of a test case count towards the score, and which of their differences are reported.

Once a write has had different effects on the two servers, later responses about the same topic, group or transactional
id may differ as a mere consequence. Such a later step is therefore left out of the score. It still counts if the two
responses are equal anyway, or if its request is invalid in every state.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from itertools import takewhile
from typing import Final, NamedTuple

from compat.harness.bounded_wire import MALFORMED, RESPONSE_TO_ACKS_0, WRONG_CORRELATION_ID
from compat.kit.case_comparison import CaseResult
from compat.kit.coverage import error_codes_in
from compat.kit.differential.run import IGNORED_SETTINGS, NEEDS_LIVE_KAFKA
from compat.kit.differential.step import SILENT, STOPPED, Skipped, Step
from compat.kit.findings.allowances import Allowances
from compat.kit.findings.grades import Grade, grade_of
from compat.kit.findings.mismatches import Kind, Mismatch, Variables, is_failure, mismatches
from compat.kit.findings.ordinary import SETUP
from compat.kit.findings.record_sets import NO_RECORDS
from compat.kit.guard.rules import READS
from klamm.kproto import errors

FOLLOWS: Final = "it follows from an earlier difference in the case"
NOT_REPEATED: Final = "the difference appeared in only one of two runs of the case"
_OTHER_STEP: Final = "the case takes other steps than on the reference"
GOES_ON: Final = "the case goes on"
"""The text shown as the reference server's result when a case stopped early only on the tested server."""

_INVALID_IN_ANY_STATE: Final = frozenset({
    errors.CORRUPT_MESSAGE, errors.INVALID_RECORD, errors.INVALID_REQUEST, errors.INVALID_TOPIC_EXCEPTION,
    errors.INVALID_CONFIG, errors.INVALID_REQUIRED_ACKS, errors.MESSAGE_TOO_LARGE, errors.INVALID_TIMESTAMP,
    errors.UNSUPPORTED_COMPRESSION_TYPE, errors.INVALID_GROUP_ID, errors.INVALID_SESSION_TIMEOUT,
    errors.INVALID_REPLICATION_FACTOR, errors.INVALID_TRANSACTION_TIMEOUT, errors.OFFSET_METADATA_TOO_LARGE,
    errors.INVALID_REGULAR_EXPRESSION,
})  # fmt: skip
_STATE_FIELDS: Final = ("producerEpoch", "sessionId", "memberEpoch", "generationId", "leader", "numPartitions")
"""Fields in which a difference shows that the two servers' states have diverged, even if clients accept any value."""
_BUMPS_EPOCH_SINCE: Final = 5
"""The first EndTxn version that also bumps the producer epoch.

If the kit has to fall back from such a version to an older one, the server's state no longer matches the recording.
"""


class Finding(NamedTuple):
    """One reportable difference between the two servers' responses, with its severity and its effect on clients."""

    case: str
    target: Step
    reference: Step
    mismatch: Mismatch
    grade: Grade
    effect: str

    @property
    def cause(self) -> str:
        """An id for the underlying problem, such as "Fetch/fails/UNKNOWN_SERVER_ERROR", used to group findings.

        It is the same in every run.
        """
        api, (kind, _, field, target, reference, _, is_beside_error) = self.target.api, self.mismatch
        if self.is_about_ignored_settings:
            return "CreateTopics/ignores-settings"
        if kind == Kind.FAILURE:
            if not is_failure(target):
                return f"{api}/responds"
            return f"{'Produce' if 'acks=0' in target else api}/{target}".replace(" ", "-")
        if kind == Kind.ERROR:
            ours, theirs = errors.name_of(target), errors.name_of(reference)
            if target == errors.NONE:
                return f"{api}/accepts/{theirs}"
            if reference == errors.NONE or target in (errors.UNKNOWN_SERVER_ERROR, errors.UNSUPPORTED_VERSION):
                return f"{api}/fails/{ours}"
            return f"error/{ours}/{theirs}"
        if field.endswith("essage") or field == "throttleTimeMs":
            return f"field/{field}"
        if is_beside_error:
            return f"{api}/fields-beside-an-error"
        return f"{api}/{kind}/{field}".rstrip("/").replace(" ", "-")

    @property
    def is_about_ignored_settings(self) -> bool:
        is_listed_wrongly = self.mismatch.kind == Kind.VALUE and self.mismatch.field in ("value", "configSource")
        return self.target.api == "CreateTopics" and (is_listed_wrongly or self.mismatch.field == IGNORED_SETTINGS)

    @property
    def is_beyond_timing(self) -> bool:
        """Whether timing cannot explain this finding, as with a malformed response.

        Such a finding is reported even if a second run does not reproduce it.
        """
        if self.mismatch.kind == Kind.FAILURE:
            return self.mismatch.target in (MALFORMED, WRONG_CORRELATION_ID, RESPONSE_TO_ACKS_0)
        is_late = self.mismatch.field == NO_RECORDS
        return self.mismatch.kind == Kind.RECORDS and self.grade == Grade.SERIOUS and not is_late


class Verdict(NamedTuple):
    """The result of comparing two servers in one test case: the differences to report, and the scored responses."""

    steps: list[tuple[Step, Step]]
    """The responses that count towards the score, as pairs of (tested server, reference server)."""
    findings: list[Finding]
    skipped: Counter[str]
    """The number of requests that were not sent, for each reason."""
    not_counted: Counter[str]
    """The number of responses that are left out of the score, for each reason."""
    allowed: Counter[str]
    """The number of scored responses in which a harmless difference was ignored, for each reason."""


def judge(
    result: CaseResult,
    allowances: Allowances | None,
    is_known: Callable[[Step, Step], bool] = lambda target, reference: False,
    is_repeated: Callable[[Finding], bool] = lambda finding: True,
) -> Verdict:
    """Compare the two servers' responses in a case, and return the differences to report and the steps to score.

    `allowances` decides which differences are harmless. If it is None, every difference counts. If `is_known` returns
    True for a step, its differences are documented ones: the step is scored, but they are not reported. If
    `is_repeated` returns False for a difference, a second run did not reproduce it, and its step is left out.
    """
    targets, references = result.all_steps
    responses = ([step for step in steps if step.api != STOPPED] for steps in (targets, references))
    partners = {target.number: reference for target, reference in _aligned(*responses)}

    def judge_steps(parted_by_substitutes: Mapping[int, Mapping[str, str]]) -> _Judge:
        judging = _Judge(result.name, allowances, is_known, is_repeated, parted_by_substitutes)
        for step in targets:
            if step.number in partners:
                judging.add(step, partners[step.number])
            elif step.api == STOPPED and not result.broken and (step.number <= len(references) or not result.cut):
                judging.add_stop(step)
        if not result.cut and not result.broken:
            judging.check_same_steps(targets, references)
        return judging

    first = judge_steps({})
    parted = _parted_by_substitutes(targets, first.parting_writes)
    return (judge_steps(parted) if parted else first).verdict


def _parted_by_substitutes(
    targets: Sequence[Step], parting_writes: Sequence[tuple[Step, str]]
) -> dict[int, dict[str, str]]:
    """Find the topics and groups whose state must differ between the servers, although no compared response shows it.

    If the server lacks the recorded version of a request, the kit sends a substitute version and cannot compare the
    response. Suppose that a server supports only JoinGroup v5, and that its v5 join is found to have a different effect
    than on Kafka. The joins recorded as v6 to v9 are also sent as v5, so their groups must differ from Kafka's too.

    Returns {step number: {topic or group name: reason}}. Names that the compared request (here, the v5 join) also uses
    are left out, so that its own difference is still reported.
    """
    compared = {
        (step.api, step.version, step.request): (step.sent.names, reason)
        for step, reason in parting_writes
        if step.sent
    }
    parted = {}
    for step in targets:
        is_substitute = isinstance(step.outcome, Skipped) and step.outcome.substitute is not None
        if is_substitute and step.sent and (same := compared.get((step.api, step.sent.version, step.request))):
            shared_names, reason = same
            parted[step.number] = dict.fromkeys(step.sent.names - shared_names, reason)
    return parted


def _aligned(targets: Sequence[Step], references: Sequence[Step]) -> Iterator[tuple[Step, Step | None]]:
    """Pair each step on the tested server with the reference's step, or with None if there is none.

    The two lists can differ, for example after an unexpected error.
    """
    ours, theirs = ([step[:3] for step in steps] for steps in (targets, references))
    # The note of a random request is the request itself, which can contain a server's own ids.
    if all(
        one[:2] == other[:2] and (one[2] == other[2] or one[2][:1] == "{")
        for one, other in zip(ours, theirs, strict=False)
    ):
        yield from zip(targets, references, strict=False)
        return
    for change, begin, end, other, _ in SequenceMatcher(None, ours, theirs, autojunk=False).get_opcodes():
        for offset, step in enumerate(targets[begin:end]):
            yield step, references[other + offset] if change == "equal" else None


def _is_write(step: Step) -> bool:
    if step.api == "Fetch":
        return step.sent is not None and getattr(step.sent.request, "session_epoch", -1) >= 0
    if step.api == "Metadata":
        return step.sent is not None and bool(getattr(step.sent.request, "allow_auto_topic_creation", False))
    return step.api not in READS and step.api != "frame"


class _Judge:
    def __init__(
        self,
        case: str,
        allowances: Allowances | None,
        is_known: Callable[[Step, Step], bool],
        is_repeated: Callable[[Finding], bool],
        parted_by_substitutes: Mapping[int, Mapping[str, str]],
    ) -> None:
        self._case, self._allowances, self._is_known, self._is_repeated = case, allowances, is_known, is_repeated
        self._variables = Variables()
        self._parted: dict[str, str] = {}
        """The topics, groups and transactional ids whose state differs between the servers, each with the reason.

        The key "" stands for state that belongs to none of them.
        """
        self._parted_by_substitutes = parted_by_substitutes
        self._excuse_for_a_stop = ""
        self._lacks_producer_id = False
        """Whether the latest InitProducerId without a transactional id has failed only on the tested server."""
        self._outdated_groups: set[str] = set()
        """The groups that were joined with a version of JoinGroup that no common client would pick."""
        self.parting_writes: list[tuple[Step, str]] = []
        """The writes that had different effects on the two servers, each with the reason."""
        self.verdict = Verdict([], [], Counter(), Counter(), Counter())

    def add(self, target: Step, reference: Step | None) -> None:
        self._excuse_for_a_stop = ""
        if target.api == "JoinGroup" and target.sent and self._is_outdated(target):
            self._outdated_groups |= target.sent.names
        if target.api == "InitProducerId" and reference and target.sent and not target.sent.names:
            self._lacks_producer_id = _has_error(target) and not _has_error(reference)
        if reference is None:
            self._leave_out(target, self._why_parted(target) or _OTHER_STEP, has_parted=True)
        elif isinstance(target.outcome, Skipped) or isinstance(reference.outcome, Skipped):
            self._add_skipped(target, reference)
        elif target.outcome == reference.outcome or self._is_known(target, reference):
            self.verdict.steps.append((target, reference))
            self._variables.add_equal(target.outcome)
        else:
            request = target.sent and target.sent.request
            self._weigh(target, reference, mismatches(target.outcome, reference.outcome, self._variables, request))

    def add_stop(self, stop: Step) -> None:
        """Handle a test case that an exception stopped on the tested server.

        This is reported as a failure of the last request that was sent, unless an earlier difference or a skipped
        request explains it.
        """
        api, version = (stop.sent.api, stop.sent.version) if stop.sent else ("ApiVersions", 0)
        target = stop._replace(api=api, version=version, note=SETUP)
        if reason := self._excuse_for_a_stop or self._why_parted(target):
            self.verdict.not_counted[reason] += 1
            return
        if is_failure(stop.outcome):
            mismatch = Mismatch(Kind.FAILURE, "", "", stop.outcome, GOES_ON)
        elif stop.detail.startswith(IGNORED_SETTINGS):
            mismatch = Mismatch(Kind.STUCK, "", IGNORED_SETTINGS, stop.detail, "the topic has the requested settings")
        elif codes := [code for code in error_codes_in(stop.outcome) if code]:
            mismatch = Mismatch(Kind.ERROR, "", "errorCode", codes[0], errors.NONE)
        else:
            mismatch = Mismatch(Kind.STUCK, "", "", stop.detail or "the response lacks an entry", GOES_ON)
        self._weigh(target, Step(api, version, SETUP, GOES_ON), [mismatch])

    def check_same_steps(self, targets: Sequence[Step], references: Sequence[Step]) -> None:
        """Report a finding if the case recorded different steps on the two servers, for no known reason.

        A case can branch on a response, so another finding or a skipped step in the case counts as a reason.
        """
        verdict = self.verdict
        is_explained = any(one.grade != Grade.COSMETIC or one.mismatch.kind == Kind.ERROR for one in verdict.findings)
        if is_explained or verdict.skipped or verdict.allowed or verdict.not_counted.keys() - {_OTHER_STEP}:
            return
        if verdict.not_counted or len(targets) != len(references):
            shared = (one[:2] == other[:2] for one, other in zip(targets, references, strict=False))
            index = sum(1 for _ in takewhile(bool, shared))
            step = (references if index < len(references) else targets)[
                min(index, max(len(targets), len(references)) - 1)
            ]
            target = Step(step.api, step.version, SETUP, _OTHER_STEP, number=step.number)
            self._parted.clear()
            self._weigh(target, target._replace(outcome=GOES_ON), [Mismatch(Kind.STUCK, "", "", _OTHER_STEP, GOES_ON)])

    def _add_skipped(self, target: Step, reference: Step) -> None:
        ours, theirs = target.outcome, reference.outcome
        if isinstance(theirs, Skipped) or ours.substitute is None:
            reason = (ours if isinstance(ours, Skipped) else theirs).reason
            self.verdict.skipped[reason] += 1
            self._excuse_for_a_stop = f"it depends on a skipped step: {reason}"
            if (
                isinstance(ours, Skipped) != isinstance(theirs, Skipped)
                or getattr(ours, "substitute", None) is not None
            ):
                self._part(target, self._excuse_for_a_stop)
            return
        assert target.sent is not None
        self.verdict.skipped[ours.reason] += 1
        self._excuse_for_a_stop = NEEDS_LIVE_KAFKA
        codes = [sorted(filter(None, error_codes_in(outcome))) for outcome in (ours.substitute, theirs)]
        bumps = {version >= _BUMPS_EPOCH_SINCE for version in (target.version, target.sent.version)}
        has_failed = is_failure(ours.substitute) != is_failure(theirs)
        if bool(codes[0]) != bool(codes[1]) or has_failed or (target.api == "EndTxn" and len(bumps) > 1):
            self._part(target, NEEDS_LIVE_KAFKA)
        for name, reason in self._parted_by_substitutes.get(target.number, {}).items():
            self._parted.setdefault(name, reason)

    def _weigh(self, target: Step, reference: Step, found: list[Mismatch]) -> None:
        findings, reasons = [], set()
        for mismatch in found:
            if reason := self._allowances and self._allowances.reason(self._case, target, mismatch):
                if mismatch.kind in (Kind.ERROR, Kind.FAILURE, Kind.STUCK) or _is_state(mismatch):
                    self._leave_out(target, reason, has_parted=_parts_states(mismatch, Grade.UNUSUAL))
                    return
                reasons.add(reason)
            else:
                findings.append(Finding(self._case, target, reference, mismatch, *self._grade(target, mismatch)))
        has_parted = any(_parts_states(finding.mismatch, finding.grade) for finding in findings)
        if findings and (reason := self._why_parted(target)):
            findings = [finding for finding in findings if _is_independent(finding.mismatch)]
            if not findings:
                self._leave_out(target, reason, has_parted=has_parted)
                return
        if not all(map(self._is_repeated, findings)):
            self._leave_out(target, NOT_REPEATED, has_parted=has_parted)
            return
        self.verdict.steps.append((target, reference))
        self.verdict.findings.extend(findings)
        self.verdict.allowed.update(reasons)
        if any(finding.grade != Grade.COSMETIC or finding.mismatch.kind == Kind.ERROR for finding in findings):
            self._excuse_for_a_stop = FOLLOWS
        if has_parted:
            self._part(target, FOLLOWS)

    def _grade(self, target: Step, mismatch: Mismatch) -> tuple[Grade, str]:
        grade, effect = grade_of(self._case, target, mismatch)
        # A request that prepares a case has a fixed version, which says nothing about the newer versions.
        if grade != Grade.SERIOUS or target.request == SETUP:
            return grade, effect
        if self._is_outdated(target):
            return Grade.UNUSUAL, f"{effect} However, the common clients use a newer version of this API."
        if target.sent and target.sent.names & self._outdated_groups:
            return Grade.UNUSUAL, f"{effect} However, the common clients join with a newer version of JoinGroup."
        return grade, effect

    def _is_outdated(self, step: Step) -> bool:
        return self._allowances is not None and self._allowances.is_outdated(step.api, step.version)

    def _leave_out(self, target: Step, reason: str, *, has_parted: bool) -> None:
        self.verdict.not_counted[reason] += 1
        self._excuse_for_a_stop = reason
        if has_parted:
            self._part(target, reason)

    def _part(self, step: Step, reason: str) -> None:
        if _is_write(step):
            self.parting_writes.append((step, reason))
            for name in (step.sent and step.sent.names) or ("",):
                self._parted.setdefault(name, reason)

    def _why_parted(self, step: Step) -> str:
        """Return why the state that a step depends on differs between the servers, or "" if it does not.

        A request that names no topic, group or transactional id depends on all of them.
        """
        if step.api == "Produce" and self._lacks_producer_id:
            return FOLLOWS
        names = (step.sent and step.sent.names) or self._parted
        return next((self._parted[name] for name in sorted(names) if name in self._parted), "")


def _has_error(step: Step) -> bool:
    return any(error_codes_in(step.outcome.substitute if isinstance(step.outcome, Skipped) else step.outcome))


def _is_state(mismatch: Mismatch) -> bool:
    return (mismatch.field in _STATE_FIELDS or mismatch.is_in_assignment) and not mismatch.is_beside_error


def _parts_states(mismatch: Mismatch, grade: Grade) -> bool:
    """Return whether this mismatch in a write's response shows that the two servers now have different state."""
    if mismatch.kind == Kind.ERROR:
        return (
            errors.NONE in (mismatch.target, mismatch.reference) and mismatch.target != errors.DUPLICATE_SEQUENCE_NUMBER
        )
    return grade != Grade.COSMETIC or _is_state(mismatch) or mismatch.kind == Kind.FAILURE


def _is_independent(mismatch: Mismatch) -> bool:
    """Return whether a mismatch counts even after the two servers' states have diverged.

    For example, accepting a corrupt batch is wrong in any state.
    """
    if mismatch.kind == Kind.FAILURE:
        return is_failure(mismatch.target) and mismatch.target != SILENT
    acceptable = _INVALID_IN_ANY_STATE | {errors.NONE, errors.UNKNOWN_SERVER_ERROR}
    return mismatch.kind == Kind.ERROR and mismatch.reference in _INVALID_IN_ANY_STATE and mismatch.target in acceptable
