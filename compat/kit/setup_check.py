"""Checks whether a running server loses records only because of how the kit sets up its cases.

The cases write records dated 2020 to topics with `retention.ms=-1`. A server that reads -1 as "expire at once" fails
many cases in many ways, although applications with default topics work. So the kit writes one record as the cases do,
and one as an application does. If only the first disappears, it reports that, and goes on with a finite retention.

Retention runs on a timer. The two records are therefore written when a case first shows a difference, and are read
before any difference counts.
"""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any, Final

from compat.harness.external import ExternalTarget
from compat.harness.topic_setup import FINITE_RETENTION, creation_failure, trial_topic_name
from compat.kit.differential.run import TIMESTAMP, Topic, batch, records_for
from compat.kit.guard.client import Client, UnsuitableServer, error_codes
from compat.kit.guard.rules import Refused
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError

RECORD_APIS: Final = ("Produce", "Fetch", "ListOffsets", "ShareFetch", "DeleteRecords", "OffsetForLeaderEpoch")
"""The APIs whose responses change if a topic loses its records."""
_FAILURES: Final = (OSError, ProtocolError, KafkaError, IndexError, Refused, UnsuitableServer)
_TIMEOUT_S: Final = 3.0
_ATTEMPTS: Final = 20
_READS: Final = 5
"""A record counts as lost after this many fetches without it, because a slow server may return an empty response."""
_PAUSE_S: Final = 0.1


class SetupCheck:
    """Compares a topic with the kit's setup with a default topic. If a request fails, it concludes nothing."""

    def __init__(self, target: ExternalTarget) -> None:
        self._target = target
        self._has_begun = False
        self._topics: tuple[str, str] | None = None
        """The default topic and the topic with the kit's setup, while the check is open."""

    def begin(self) -> None:
        """Create both topics with one record each. Later calls do nothing."""
        setup = self._target.topics
        may_delete_old_records = not setup.pinned_for_old_records  # the server has rejected every long retention
        if self._has_begun or may_delete_old_records:
            return
        self._has_begun = True
        fields = setup.fields(1, {})
        with suppress(*_FAILURES), Client(self._target.server, timeout_s=_TIMEOUT_S) as client:
            with_setup = self._filled_topic(client, fields, TIMESTAMP)
            default = self._filled_topic(client, fields | {"configs": []}, int(time.time() * 1000))
            self._topics = default, with_setup

    def correct(self) -> dict[str, str]:
        """Switch to a finite retention if only the kit's setup has lost its record.

        Return the settings that have failed, or {} if nothing has changed.
        """
        if self._topics is None:
            return {}
        default, with_setup = self._topics
        is_due_to_setup = False
        with suppress(*_FAILURES), Client(self._target.server, timeout_s=_TIMEOUT_S) as client:
            is_readable = _has_record(client, default)
            if is_readable and _has_record(client, with_setup):
                return {}
            is_due_to_setup = is_readable
        self._topics = None  # also after a failure, because each further try could cost another timeout
        if not is_due_to_setup:
            return {}
        setup = self._target.topics
        failed = setup.overrides
        setup.pinned_for_old_records = dict(FINITE_RETENTION)
        if creation_failure(self._target.server, setup, setup.version, _TIMEOUT_S):
            setup.pinned_for_old_records.clear()
        return failed

    def _filled_topic(self, client: Client, fields: dict[str, Any], timestamp_ms: int) -> str:
        name = trial_topic_name(self._target.server)
        client.call("CreateTopics", self._target.topics.version, topics=[{"name": name, **fields}], timeout_ms=30000)
        values = records_for(Topic(name, bytes(16)), batch(b"value", key=b"key", timestamp=timestamp_ms))
        for _ in range(_ATTEMPTS):  # the new topic may have no leader yet
            if not any(error_codes(client.call("Produce", 7, **values))):
                return name
            time.sleep(_PAUSE_S)
        raise UnsuitableServer("a new topic accepts no record")


def _has_record(client: Client, topic: str) -> bool:
    topics = [{"topic": topic, "partitions": [{"partition": 0, "partition_max_bytes": 1 << 20}]}]
    for _ in range(_READS):
        row = client.call("Fetch", 11, max_wait_ms=500, min_bytes=1, topics=topics).responses[0].partitions[0]
        if row.error_code not in (errors.NONE, errors.OFFSET_OUT_OF_RANGE):
            raise KafkaError(row.error_code, "the topic cannot be read")
        if row.records:
            return True
        time.sleep(_PAUSE_S)
    return False
