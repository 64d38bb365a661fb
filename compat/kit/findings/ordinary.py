"""Classifies the steps of the test cases by whether and when real clients send the same requests.

A step is *ordinary* if a real client sends such a request. Only ordinary steps can yield a serious finding. Most cases
probe the edges of an API, so a step counts as unusual unless it is listed here.

Each table maps a case name to a regex, which selects steps by their note (the step's short description).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from compat.kit.client_fields import SUBSCRIPTION_V3, recorded_fields
from compat.kit.client_versions import clients

SETUP: Final = "while preparing the case"
"""The description of the step that is recorded when one of a case's setup requests fails."""

_ALL: Final = ".*"
_LATER_CONNECTION: Final = "with the cluster id and node id from Metadata"
NOTES: Final[Mapping[str, str]] = {
    "everyday.compacted_topic": "(?!a record without a key).*",
    "everyday.produce_and_consume": "(?!a batch that exceeds).*",  # no application sets a limit of 50 bytes
    "api_versions.advertised": _ALL,
    "api_versions.consistent": _ALL,
    "api_versions.expected_broker": _LATER_CONNECTION,
    "api_versions.too_new": "the newest version that clients send",
    "client_batches.stored_as_kafka_stores_them": r"[^:]*(: read back)?",
    "configs.describe_some": "two keys",
    "fetch.after_delete_records": "from .*",
    "fetch.offsets": "from [0-7]|an empty partition",
    "fetch.session_sees_appends": _ALL,
    "metadata.auto_creation": "created|may not be created",
    "metadata.by_name": "one|two|unknown|known and unknown",
    "metadata.everything": _ALL,
    "pending_offsets.committed_or_aborted": "commit (True|False), (open|ended), stable True",
    "produce.acks": "after one without answer",
    "produce.several_codecs_read_back": _ALL,
    "produce.success": _ALL,
    "streams_groups.one_member": "join|leave",
    "topics.create": "plain|again|with configs",
    "topics.create_partitions": "three",
    "topics.delete": "one",
}
"""Selects the steps whose requests real clients also send, as {case name: regex for the step's description}.

If a case named `everyday.*` is not listed, all of its steps are selected.
"""

_OPTIONAL: Final[Mapping[str, str]] = {
    "everyday.produce_and_consume": "the offset for a time .*|a gzip batch|beyond the end",
    "everyday.large_batch": _ALL,
    "everyday.committed_offsets": "a new group|another group",  # a member asks only after it has joined
    "everyday.offsets_of_several_partitions": "all offsets of the group",
    "client_batches.stored_as_kafka_stores_them": ".*, codec [1-9].*",
    "fetch.offsets": "from 7",  # beyond the end
    "produce.several_codecs_read_back": _ALL,
}
"""Selects the requests that a client sends only if the application asks for it, e.g. for a seek or compression.

The format is {test case: regex for the request's label}.
"""

_PIPELINED: Final[Mapping[str, str]] = {
    "everyday.idempotence": "a retry of the first batch|.*overtaken.*",
    "everyday.five_batches_in_flight": "a retry of batch [2-5] of 6",
}
"""Selects the requests that a producer sends only if it allows several batches per partition in flight.

The format is {test case: regex for the request's label}.
"""

_OCCASIONAL: Final[Mapping[str, str]] = {
    "everyday.produce_and_consume": ".*(middle|later batch|latest).*",
    "everyday.several_partitions": ".*latest.*",
    "everyday.idempotence": ".*(retry|overtaken|new epoch).*",
    "everyday.five_batches_in_flight": ".*retry.*",
    "everyday.retried_transaction": ".*retry.*",
    "everyday.zombie_producer": _ALL,
    "everyday.offsets_in_transactions": _ALL,
    "everyday.rebalance": ".*(earlier generation|left|leaves|alone again).*",
    "everyday.consumer_group": "two members|a member leaves|one member again",
    "fetch.after_delete_records": _ALL,
    "fetch.offsets": "from [1-6]",
    "pending_offsets.committed_or_aborted": _ALL,
}
"""Selects the requests that real clients send only in some situations, such as a retry after a lost response.

The format is {test case: regex for the request's label}.
"""

LATER_CONNECTIONS: Final = ("api_versions.expected_broker", "everyday.later_connection")
"""The cases that send ApiVersions v5 with the cluster id, as clients do, whether or not the server advertises v5."""

FIELDS_OF_STEPS: Final[Mapping[str, Mapping[str, str]]] = {
    "api_versions.expected_broker": {_LATER_CONNECTION: "ApiVersions.cluster_id"},
    "everyday.later_connection": {_ALL: "ApiVersions.cluster_id"},
    "everyday.known_leader": {
        "the earliest offset.*": "ListOffsets.topics.partitions.current_leader_epoch",
        "with the leader epoch": "Fetch.topics.partitions.current_leader_epoch",
        "with the last fetched epoch": "Fetch.topics.partitions.last_fetched_epoch",
        "with a log start offset": "Fetch.topics.partitions.log_start_offset",
    },
    "everyday.revoked_partition": {_ALL: "Fetch.session_id", "without .*": "Fetch.forgotten_topics_data.partitions"},
    "everyday.current_classic_member": {
        f"member joins alone|{SETUP}": SUBSCRIPTION_V3,
        "stable offsets": "OffsetFetch.require_stable",
        "offsets with the member id": "OffsetFetch.groups.member_id",
        "a commit with the leader epoch": "OffsetCommit.topics.partitions.committed_leader_epoch",
        "leaving with a reason": "LeaveGroup.members.reason",
    },
    "everyday.current_consumer_member": {
        "joining with an assignor": "ConsumerGroupHeartbeat.server_assignor",
        "joining with an empty regex": "ConsumerGroupHeartbeat.subscribed_topic_regex=empty",
        "offsets with the member id": "OffsetFetch.groups.member_id",
        "leaving without topics": "ConsumerGroupHeartbeat.subscribed_topic_names=empty",
    },
    "everyday.assigned_topic_id": {_ALL: "Metadata.topics.topic_id"},
}
"""Selects the steps that concern only the clients that fill a certain field, as {case: {regex for the note: field}}."""


def is_ordinary(case: str, note: str) -> bool:
    return _is_listed(NOTES, case, note) or (case.startswith("everyday.") and case not in NOTES)


def is_sent_by_default(client: str, case: str, note: str) -> bool:
    """Return whether the library `client`, with default settings, sends the request labelled `note` in `case`.

    The caller must already know that some real client sends this request.
    """
    fields = [field for notes, field in FIELDS_OF_STEPS.get(case, {}).items() if re.fullmatch(notes, note)]
    if any(client not in recorded_fields()[field] for field in fields):
        return False
    is_of_another_client = case.startswith("client_batches.") and not note.startswith(f"{client}-")
    needs_pipelining = clients()[client].get("has_one_batch_in_flight") and _is_listed(_PIPELINED, case, note)
    return not (is_of_another_client or needs_pipelining or _is_listed(_OPTIONAL, case, note))


def is_occasional(case: str, note: str) -> bool:
    """Return whether clients send this request only in special situations, such as a retry.

    A short test run of a client library can then pass without ever sending it.
    """
    return _is_listed(_OCCASIONAL, case, note)


def _is_listed(table: Mapping[str, str], case: str, note: str) -> bool:
    return case in table and re.fullmatch(table[case], note) is not None
