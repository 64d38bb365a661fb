"""Turns each order into an invoice with FastStream, and moves invalid orders to a dead-letter topic.

All three bugs are FastStream's defaults.
"""

import asyncio
import os
import sys

from faststream import AckPolicy, FastStream
from faststream.kafka import KafkaBroker, KafkaMessage
from pydantic import BaseModel, ValidationError

FIXED = "--fixed" in sys.argv

broker = KafkaBroker(os.environ["KAFKA_BOOTSTRAP_SERVERS"], enable_idempotence=FIXED)  # Bug: not-idempotent


class Order(BaseModel):
    id: int
    customer: str
    cups: int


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
        await broker.publish(message.body, "dead-orders", key=message.raw_message.key)
        return
    await broker.publish({"order": order.id, "cents": 350 * order.cups}, "invoices", key=order.customer.encode())


if __name__ == "__main__":
    asyncio.run(FastStream(broker).run())
