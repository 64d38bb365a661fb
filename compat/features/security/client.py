"""Writes a record and reads it back over a protected listener. Prints "ok" or "refused".

Arguments: a library of LIBRARIES, and the file with the login.
"""

from __future__ import annotations

import asyncio
import io
import json
import ssl
import sys
import urllib.parse
import urllib.request
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

TIMEOUT_S = 15


def context_of(login: dict[str, str]) -> ssl.SSLContext | None:
    if not login["ca"]:
        return None
    context = ssl.create_default_context(cafile=login["ca"])
    if login["certificate"]:
        context.load_cert_chain(login["certificate"], login["key"])
    return context


def token_of(login: dict[str, str]) -> str:
    form = {"grant_type": "client_credentials", "client_id": login["user"], "client_secret": login["password"]}
    with urllib.request.urlopen(login["token_url"], urllib.parse.urlencode(form).encode(), TIMEOUT_S) as response:
        return str(json.load(response)["access_token"])


def confluent(login: dict[str, str]) -> None:
    from confluent_kafka import Consumer, Producer

    settings = {**login["librdkafka"], "log_level": 0}  # type: ignore[dict-item]
    producer = Producer({**settings, "message.timeout.ms": TIMEOUT_S * 1000})
    delivered: list[Any] = []
    producer.produce(login["topic"], b"value", on_delivery=lambda error, _: delivered.append(error))
    producer.flush(TIMEOUT_S)
    assert delivered == [None], delivered
    consumer = Consumer({**settings, "group.id": "confluent", "auto.offset.reset": "earliest"})
    consumer.subscribe([login["topic"]])
    message = consumer.poll(TIMEOUT_S)
    assert message is not None and message.error() is None
    consumer.close()


def kafka_python(login: dict[str, str]) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    settings: dict[str, Any] = {"bootstrap_servers": login["bootstrap"], "security_protocol": login["protocol"]}
    settings |= {"ssl_context": context_of(login), "bootstrap_timeout_ms": TIMEOUT_S * 1000}
    if login["mechanism"] == "OAUTHBEARER":
        from kafka.net.sasl.oauth import AbstractTokenProvider

        class Tokens(AbstractTokenProvider):  # type: ignore[misc]
            def token(self) -> str:
                return token_of(login)

        settings |= {"sasl_mechanism": "OAUTHBEARER", "sasl_oauth_token_provider": Tokens()}
    elif login["mechanism"]:
        settings["sasl_mechanism"] = login["mechanism"]
        settings |= {"sasl_plain_username": login["user"], "sasl_plain_password": login["password"]}
    producer = KafkaProducer(**settings, max_block_ms=TIMEOUT_S * 1000)
    producer.send(login["topic"], b"value").get(TIMEOUT_S)
    producer.close()
    consumer = KafkaConsumer(
        login["topic"], **settings, group_id="kp", auto_offset_reset="earliest", consumer_timeout_ms=TIMEOUT_S * 1000
    )
    assert next(consumer).value == b"value"
    consumer.close()


async def _aiokafka(login: dict[str, str]) -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):  # type: ignore[misc]
        async def token(self) -> str:
            return await asyncio.to_thread(token_of, login)

    settings: dict[str, Any] = {"bootstrap_servers": login["bootstrap"], "security_protocol": login["protocol"]}
    settings["ssl_context"] = context_of(login)
    if login["mechanism"] == "OAUTHBEARER":
        settings |= {"sasl_mechanism": "OAUTHBEARER", "sasl_oauth_token_provider": Tokens()}
    elif login["mechanism"]:
        settings["sasl_mechanism"] = login["mechanism"]
        settings |= {"sasl_plain_username": login["user"], "sasl_plain_password": login["password"]}
    async with asyncio.timeout(TIMEOUT_S * 2), AIOKafkaProducer(**settings) as producer:
        await producer.send_and_wait(login["topic"], b"value")
        async with AIOKafkaConsumer(
            login["topic"], **settings, group_id="aio", auto_offset_reset="earliest"
        ) as consumer:
            assert (await consumer.getone()).value == b"value"


def aiokafka(login: dict[str, str]) -> None:
    asyncio.run(_aiokafka(login))


def klamm_tools(login: dict[str, str]) -> None:
    """klamm's `kafka-topics`, as it has no client that writes records from here."""
    from klamm.cli.kafka_tools import run_tool

    config = Path(sys.argv[2]).with_suffix(".properties")
    listed = io.StringIO()
    with redirect_stdout(listed):
        status = run_tool(
            "kafka-topics", ["--list", "--bootstrap-server", login["bootstrap"], "--command-config", str(config)]
        )
    assert status == 0 and login["topic"] in listed.getvalue().split(), listed.getvalue()


LIBRARIES = {"confluent": confluent, "kafka-python": kafka_python, "aiokafka": aiokafka, "klamm": klamm_tools}


def main() -> None:
    library, file = sys.argv[1:]
    try:
        LIBRARIES[library](json.loads(Path(file).read_text()))
    except Exception as error:
        print(repr(error), file=sys.stderr)
        print("refused")
    else:
        print("ok")


if __name__ == "__main__":
    main()
