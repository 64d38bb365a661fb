"""Turns each order into an invoice with FastStream, and moves invalid orders to a dead-letter topic.

All three bugs are FastStream's defaults.
"""

import asyncio
import os
import sys

from aiokafka.errors import KafkaError
from faststream import AckPolicy, FastStream
from faststream.kafka import KafkaBroker, KafkaMessage
from pydantic import BaseModel, ValidationError

FIXED = "--fixed" in sys.argv

broker = KafkaBroker(os.environ["KAFKA_BOOTSTRAP_SERVERS"], enable_idempotence=FIXED)  # Bug: not-idempotent


class Order(BaseModel):
    id: int
    customer: str
    cups: int


async def publish(value: object, topic: str, key: bytes | None) -> None:
    try:
        await broker.publish(value, topic, key=key)
    except KafkaError:
        if FIXED:  # after a refused write, aiokafka's idempotent producer only gets OUT_OF_ORDER_SEQUENCE_NUMBER
            os._exit(1)
        raise


@broker.subscriber(
    "orders",
    group_id="billing",
    auto_offset_reset="earliest",
    isolation_level="read_committed" if FIXED else "read_uncommitted",  # Bug: read-uncommitted
    ack_policy=AckPolicy.NACK_ON_ERROR if FIXED else AckPolicy.ACK_FIRST,  # Bug: ack-first
)
async def bill(message: KafkaMessage) -> None:
    try:
        order = Order.model_validate_json(message.body)
    except ValidationError:
        await publish(message.body, "dead-orders", key=message.raw_message.key)
        return
    await publish({"order": order.id, "cents": 350 * order.cups}, "invoices", key=order.customer.encode())


if __name__ == "__main__":
    asyncio.run(FastStream(broker).run())
