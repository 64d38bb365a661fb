"""Tests how client libraries are recognized."""

import pytest

from klamm.client.libraries import library_of


@pytest.mark.parametrize(
    ("name", "version", "library"),
    [
        ("apache-kafka-java", "4.4.0", "java"),
        ("confluent-kafka-go", "2.5.0", "librdkafka"),
        ("rdkafka", "", "librdkafka"),
        ("karafka", "v2.4.0-rdkafka-ruby-v0.17.0-librdkafka-v2.5.0", "librdkafka"),
        ("aiokafka-0.12.0", "", "aiokafka"),
        ("kafka-python-producer-1", "", "kafka-python"),
        ("kgo", "1.22.2", "franz-go"),
        ("Sarama", "", "sarama"),
        ("orders-sarama", "", "sarama"),
        ("kafkajs", "", "kafkajs"),
        ("orders-kgo", "", ""),
        ("", "", ""),
    ],
)
def test_a_software_name_or_client_id_names_its_library(name, version, library):
    assert library_of(name, version) == library
