"""AlterUserScramCredentials: adds, changes and deletes SCRAM credentials (KIP-554), with an error code per user."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import RemoveUserScramCredentialRecord, UserScramCredentialRecord
from klamm.kproto.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.scram_keys import HASHES, ITERATIONS_MAX, ITERATIONS_MIN, keys_of
from klamm.runtime.steps import Pace, Work
from klamm.system.collector import without_frames

_USERS_PER_STEP: Final = 64

Deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion
Upsertion = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
Result = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult


class ScramControl:
    def __init__(self, state: Callable[[], MetadataImage]) -> None:
        self._state = state

    def alter(
        self, request: AlterUserScramCredentialsRequest
    ) -> Work[Decision[AlterUserScramCredentialsResponse, Message]]:
        """Apply the deletions and upsertions. A user that appears twice gets an error and is not changed."""
        records: dict[str, Message | KafkaError] = {}
        pace = Pace(_USERS_PER_STEP)
        rows: list[Deletion | Upsertion] = [*request.deletions, *request.upsertions]
        for row in rows:
            if pace.is_over():
                yield
            if row.name in records:
                if not isinstance(records[row.name], KafkaError):
                    message = "A user credential cannot be altered twice in the same request"
                    records[row.name] = KafkaError(errors.DUPLICATE_RESOURCE, message)
                continue
            try:
                records[row.name] = self._removal(row) if isinstance(row, Deletion) else _credential(row)
            except KafkaError as error:
                records[row.name] = without_frames(error)
        results, changes = [], []
        for name, outcome in records.items():
            if isinstance(outcome, KafkaError):
                results.append(Result(user=name, error_code=outcome.code, error_message=outcome.message or None))
            else:
                results.append(Result(user=name, error_code=errors.NONE, error_message=None))
                changes.append(outcome)
        return Decision(AlterUserScramCredentialsResponse(results=results), changes)

    def _removal(self, row: Deletion) -> Message:
        _check(row.name, row.mechanism)
        if (row.mechanism, row.name) not in self._state().scram_credentials:
            message = "Attempt to delete a user credential that does not exist"
            raise KafkaError(errors.RESOURCE_NOT_FOUND, message)
        return RemoveUserScramCredentialRecord(name=row.name, mechanism=row.mechanism)


def _credential(row: Upsertion) -> Message:
    _check(row.name, row.mechanism)
    if row.iterations < ITERATIONS_MIN:
        raise KafkaError(errors.UNACCEPTABLE_CREDENTIAL, "Too few iterations")
    if row.iterations > ITERATIONS_MAX:
        raise KafkaError(errors.UNACCEPTABLE_CREDENTIAL, "Too many iterations")
    if not row.salted_password:
        raise KafkaError(errors.UNKNOWN_SERVER_ERROR, "")  # Kafka sends no message here either
    stored_key, server_key = keys_of(row.mechanism, bytes(row.salted_password))
    return UserScramCredentialRecord(
        name=row.name,
        mechanism=row.mechanism,
        salt=bytes(row.salt),
        stored_key=stored_key,
        server_key=server_key,
        iterations=row.iterations,
    )


def _check(name: str, mechanism: int) -> None:
    if not name:
        raise KafkaError(errors.UNACCEPTABLE_CREDENTIAL, "Username must not be empty")
    if mechanism not in HASHES:
        raise KafkaError(errors.UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism")
