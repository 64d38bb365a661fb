"""Describes a finding in a plain sentence, and shows both servers' values."""

from __future__ import annotations

import json
import re
from typing import Final

from compat.harness.bounded_wire import MALFORMED, RESPONSE_TO_ACKS_0, WRONG_CORRELATION_ID
from compat.kit.coverage import error_codes_in
from compat.kit.differential.step import CLOSED, SILENT
from compat.kit.findings import record_sets
from compat.kit.findings.judge import GOES_ON, Finding
from compat.kit.findings.mismatches import Kind, is_failure
from klamm.kproto import errors
from klamm.proxy.comparison import ABSENT
from klamm.proxy.normalize import Json

_VALUE_CHARACTERS_MAX: Final = 300
_FAILURES: Final = {
    CLOSED: "The server closes the connection instead of responding to {api}.",
    SILENT: "The server does not respond to {api}.",
    MALFORMED: "The server's response to {api} cannot be decoded.",
    WRONG_CORRELATION_ID: "The server's response to {api} has a wrong correlation id.",
    RESPONSE_TO_ACKS_0: "The server responds to a Produce request with acks=0.",
}
_RECORDS: Final = {
    record_sets.DAMAGED: "{api} returns a record batch that cannot be decoded.",
    record_sets.NO_RECORDS: "{api} returns no records where Kafka returns some.",
    record_sets.UNEXPECTED: "{api} returns records that Kafka does not.",
    record_sets.GAP: "{api} leaves out records that Kafka returns.",
    record_sets.REPEATED: "{api} returns records whose offsets do not rise.",
    record_sets.AMOUNT: "{api} returns more or fewer records at a time than Kafka.",
    record_sets.BATCHING: "{api} returns the same records as Kafka, in batches that are encoded differently.",
}
_FIELDS: Final = {
    "committedValues": "A read_committed consumer sees other records than on Kafka.",
    "waitsForRecords": "Fetch responds at once if there are no records, instead of waiting for maxWaitMs.",
    "consumedValues": "A consumer that reads a partition to its end gets other records than on Kafka.",
    "latestValues": "The latest values in a compacted topic differ from those on Kafka.",
    "idOfTheCreatedTopic": "Metadata returns another id for a topic than CreateTopics.",
    "differFromVersion0": "ApiVersions lists other APIs or ranges than in its own version 0.",
    "owners": "The members of a consumer group do not end up with each partition exactly once.",
}
_SHOWN: Final = {"<text>": "a message", ABSENT: "absent", CLOSED: "closes the connection", SILENT: "no response"}


def error_text(code: int) -> str:
    """Return an error's name with its number, such as `OFFSET_OUT_OF_RANGE (1)`."""
    if code == errors.NONE:
        return "no error"
    is_known = code == errors.UNKNOWN_SERVER_ERROR or errors.name_of(code) != "UNKNOWN_SERVER_ERROR"
    return f"{errors.name_of(code) if is_known else 'an undefined error'} ({code})"


def sentence(finding: Finding, api_count: int = 1, reference_name: str = "Kafka") -> str:
    """Return a one-sentence summary of a finding. `api_count` is the number of APIs that show the same problem."""
    return one_line(re.sub(r"\bKafka\b", reference_name, _sentence(finding, api_count)))


def _sentence(finding: Finding, api_count: int) -> str:
    kind, _, field, target, reference, _, is_beside_error = finding.mismatch
    api = finding.target.api + (f" (and {api_count - 1} more)" if api_count > 1 else "")
    if finding.is_about_ignored_settings:
        return "CreateTopics succeeds, but the topic does not get the requested settings."
    if kind == Kind.FAILURE:
        if is_failure(target):
            return _FAILURES[target].format(api=api)
        instead = "closes the connection" if reference == CLOSED else "does not"
        return f"The server responds to {api} where Kafka {instead}."
    if kind == Kind.ERROR:
        ours, theirs = (f"fails with {error_text(code)}" if code else "succeeds" for code in (target, reference))
        return f"{api} {ours} where Kafka {theirs}."
    if kind == Kind.STUCK:
        return f"A case cannot go on after {api}: {_cut(target)}."
    if kind == Kind.RECORDS:
        return _RECORDS.get(field, f"{{api}} returns a record with a different {field} field.").format(api=api)
    if field in _FIELDS:
        return _FIELDS[field]
    if is_beside_error and not field.endswith("essage"):
        return f"When {api} fails, it fills other fields than Kafka, such as {field}."
    return {
        Kind.NULL: f"{api} has {shown(target)} in {field} where Kafka has {shown(reference)}.",
        Kind.MISSING: f"The list {field} in {api} lacks an entry that Kafka has.",
        Kind.EXTRA: f"The list {field} in {api} has an entry that Kafka lacks.",
        Kind.ORDER: f"{api} returns {field or 'its result'} in a different order than Kafka.",
    }.get(kind, f"{api} returns a different {f'value for {field}' if field else 'result'} than Kafka.")


def values_of(finding: Finding) -> tuple[str, str]:
    """Format the two differing values of a finding for the report, as (tested server's, reference server's)."""
    kind, _, _, target, reference, _, _ = finding.mismatch
    if kind == Kind.ERROR:
        return error_text(target), error_text(reference)
    if kind == Kind.FAILURE:
        detail = f" ({_cut(finding.target.detail)})" if finding.target.detail else ""
        return _outcome(target) + detail, "no response to acks=0" if target == RESPONSE_TO_ACKS_0 else _outcome(
            reference
        )
    if kind in (Kind.RECORDS, Kind.STUCK):
        return _cut(target), _cut(reference)
    return shown(target), shown(reference)


def _outcome(outcome: Json) -> str:
    if is_failure(outcome) or outcome == GOES_ON:
        return _SHOWN.get(outcome, str(outcome))
    return f"responds with {error_text(next(filter(None, error_codes_in(outcome)), errors.NONE))}"


def shown(value: Json) -> str:
    """Format a normalized value for the report: as JSON, or in words if it is a placeholder such as `<text>`."""
    if isinstance(value, str) and value.startswith("<") and value.endswith(">"):
        return _SHOWN.get(value, _cut(value))
    return _cut(json.dumps(value, ensure_ascii=False))


def one_line(text: str) -> str:
    """Escape the line breaks in a string from the server, so that it cannot fake a line of the report."""
    return "\\n".join(text.splitlines())


def _cut(text: str) -> str:
    text = one_line(text)
    return text if len(text) <= _VALUE_CHARACTERS_MAX else f"{text[:_VALUE_CHARACTERS_MAX]}…"
