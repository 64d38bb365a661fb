"""Writes a record with an IAM login. Prints "ok" or "refused".

Arguments: "confluent-kafka" or "kafka-python", the bootstrap servers, the CA file and the topic.
"""

from __future__ import annotations

import os
import sys

TIMEOUT_S = 15


def with_signer(servers: str, authority: str, topic: str) -> None:
    from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
    from confluent_kafka import KafkaError, KafkaException, Producer

    def token(_: str) -> tuple[str, float]:
        text, expires_ms = MSKAuthTokenProvider.generate_auth_token(os.environ["AWS_REGION"])
        return text, expires_ms / 1000

    def fail(error: KafkaError | None, _: object = None) -> None:
        if error is not None:
            raise KafkaException(error)

    settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER", "ssl.ca.location": authority}
    producer = Producer({"bootstrap.servers": servers, **settings, "oauth_cb": token, "error_cb": fail})
    producer.produce(topic, b"value", on_delivery=fail)
    assert producer.flush(TIMEOUT_S) == 0


def with_mechanism(servers: str, authority: str, topic: str) -> None:
    from kafka import KafkaProducer

    settings = {"security_protocol": "SASL_SSL", "sasl_mechanism": "AWS_MSK_IAM", "ssl_cafile": authority}
    producer = KafkaProducer(bootstrap_servers=servers, **settings, bootstrap_timeout_ms=TIMEOUT_S * 1000 // 3)
    producer.send(topic, b"value").get(TIMEOUT_S)
    producer.close()


def main() -> None:
    try:
        {"confluent-kafka": with_signer, "kafka-python": with_mechanism}[sys.argv[1]](*sys.argv[2:])
    except Exception as error:
        print(repr(error), file=sys.stderr)
        print("refused")
    else:
        print("ok")


if __name__ == "__main__":
    main()
