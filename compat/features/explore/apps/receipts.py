"""Issues a receipt with a random id and a timestamp for each order, in a background task with aiokafka."""

import asyncio
import json
import os
import signal
import sys
import uuid
from datetime import UTC, datetime

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import CommitFailedError

FIXED = "--fixed" in sys.argv
SERVERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]


def receipt_for(value: bytes) -> bytes:
    order = json.loads(value)
    receipt = {
        "receipt": str(uuid.uuid4()),
        "issued": datetime.now(UTC).isoformat(),
        "order": order["id"],
        "cents": 350 * order["cups"],
    }
    return json.dumps(receipt).encode()


async def issue_receipts(consumer: AIOKafkaConsumer, producer: AIOKafkaProducer, stopping: asyncio.Event) -> None:
    while not stopping.is_set():
        for partition, records in (await consumer.getmany(timeout_ms=200)).items():
            sends = []
            for record in records:
                try:
                    receipt = receipt_for(record.value)
                except (ValueError, KeyError, TypeError) as error:
                    if not FIXED:  # Bug: bad-record-ends-task
                        raise
                    print(f"skipping offset {record.offset}: {error!r}", flush=True)
                    continue
                sends.append(await producer.send("receipts", receipt, record.key))
            await producer.flush()
            if FIXED:  # Bug: ignored-send-result
                await asyncio.gather(*sends)
            try:
                await consumer.commit({partition: records[-1].offset + 1})
            except CommitFailedError as error:
                if not FIXED:  # Bug: commit-error-ends-task
                    raise
                print(f"the orders will be delivered again: {error}", flush=True)


async def main() -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    consumer = AIOKafkaConsumer(
        "orders",
        bootstrap_servers=SERVERS,
        group_id="receipts",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        isolation_level="read_committed",
    )
    async with AIOKafkaProducer(bootstrap_servers=SERVERS, acks="all") as producer, consumer:
        task = asyncio.create_task(issue_receipts(consumer, producer, stopping))
        if not FIXED:  # As in a web server's lifespan, nobody looks at the task before the shutdown.
            await stopping.wait()
        await task


if __name__ == "__main__":
    asyncio.run(main())
