"""Recognizes client libraries by the names that they send."""

from __future__ import annotations

from typing import Final

_LIBRARIES: Final = {
    "confluent-kafka": "librdkafka",
    "apache-kafka-java": "java",
    "aiokafka": "aiokafka",
    "kafka-python": "kafka-python",
    "kgo": "franz-go",
    "kafkajs": "kafkajs",
}
"""Maps the prefix of a software name or a default client id to the client library."""


def library_of(name: str, version: str = "") -> str:
    """Return the library behind a software name and version (KIP-511) or a default client id, or "" if it is unknown.

    Some wrappers, such as Karafka, mention librdkafka only in their version. librdkafka and sarama are also
    recognized inside a client id, such as `orders-sarama`.
    """
    if "rdkafka" in f"{name} {version}".lower():
        return "librdkafka"
    if "sarama" in name.lower():
        return "sarama"
    return next((library for prefix, library in _LIBRARIES.items() if name.lower().startswith(prefix)), "")
