"""Kafka's broker settings for transactions."""

from __future__ import annotations

from typing import Protocol

from klamm.tuples import NamedTuple


class TypedSettings(Protocol):
    """Typed access to broker settings by their Kafka names."""

    def int(self, name: str, /) -> int: ...
    def bool(self, name: str, /) -> bool: ...


class TransactionSettings(NamedTuple):
    """The transaction coordinator's broker settings, with Kafka's defaults."""

    max_timeout_ms: int = 900000
    expiration_ms: int = 604800000
    """The time after which an idle transactional id is forgotten."""
    timeout_check_interval_ms: int = 10000
    expiration_check_interval_ms: int = 3600000
    load_buffer_size_bytes: int = 5242880
    has_two_phase_commit: bool = False


def transaction_settings(config: TypedSettings) -> TransactionSettings:
    """Read the transaction coordinator's settings from a broker config."""
    return TransactionSettings(
        max_timeout_ms=config.int("transaction.max.timeout.ms"),
        expiration_ms=config.int("transactional.id.expiration.ms"),
        timeout_check_interval_ms=config.int("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
        expiration_check_interval_ms=config.int("transaction.remove.expired.transaction.cleanup.interval.ms"),
        load_buffer_size_bytes=config.int("transaction.state.log.load.buffer.size"),
        has_two_phase_commit=config.bool("transaction.two.phase.commit.enable"),
    )
