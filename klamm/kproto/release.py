"""The Kafka release whose protocol, records, settings and feature levels klamm implements."""

from __future__ import annotations

from typing import Final

KAFKA_VERSION: Final = "4.4.0"
KAFKA_RELEASE: Final = KAFKA_VERSION.rpartition(".")[0]
"""The Kafka version without its patch number, in the form that the names of feature levels use."""
