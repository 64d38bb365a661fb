"""dpkp/kafka-python#3165: with one request in flight, `flush` hangs if batches expire before they were sent."""

import pytest
from kafka import KafkaProducer


@pytest.mark.klamm(topics=["orders:20"])
def test_flush_returns_when_the_records_have_expired(klamm_cluster):
    own = {"request_timeout_ms": 2000, "delivery_timeout_ms": 3000, "max_in_flight_requests_per_connection": 1}
    producer = KafkaProducer(**klamm_cluster.kafka_python_config, **own, enable_idempotence=False)
    producer.send("orders", b"tea").get(timeout=10)
    klamm_cluster.node(1, "pause")
    records = [producer.send("orders", b"milk", partition=0)]
    producer.flush(timeout=10)  # the request times out, which closes the connection
    records += [producer.send("orders", b"rice", partition=partition) for partition in range(20)]
    producer.flush(timeout=10)
    assert all(record.failed() for record in records)
