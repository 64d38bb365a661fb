"""A small relay that sends the files of a directory. Its argument says what it does after a failed write."""

import os
import sys
import time
from pathlib import Path

from confluent_kafka import Producer

reaction = sys.argv[1]
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
errors = []
sent = []
postponed = None
while True:
    rows = [row for row in sorted(Path(os.environ["KLAMM_RUN_DIR"]).glob("*.row")) if row not in (postponed, *sent)]
    if not rows:
        time.sleep(0.05)
        continue
    producer.produce("events", rows[0].stem, "account", on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[-1] is not None:
        rows[0].with_name("refused").touch()
    if errors.pop() is None:
        sent.append(rows[0])
        if reaction != "retries and forgets":
            rows[0].unlink()
        postponed = None
    elif reaction == "hangs":
        time.sleep(600)
    elif reaction == "postpones":
        postponed = rows[0]
