"""Keeps a running total of cups for each customer, with Quix Streams."""

import logging
import os
import sys
from pathlib import Path

from quixstreams import Application, State
from quixstreams.models.serializers import SerializationError

FIXED = "--fixed" in sys.argv


def skip_garbage(error: Exception, message: object, logger: logging.Logger) -> bool:
    logger.warning("cannot consume a record: %r", error)
    return isinstance(error, SerializationError)


def is_valid(order: dict | None) -> bool:
    return order is not None and "customer" in order and isinstance(order.get("cups"), int)


def add_up(order: dict, state: State) -> dict:
    cups = state.get("cups", 0) + order["cups"]
    state.set("cups", cups)
    return {"customer": order["customer"], "cups": cups}


def main() -> None:
    app = Application(
        broker_address=os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        consumer_group="totals",
        auto_offset_reset="earliest",
        commit_interval=0.5,
        state_dir=Path(os.environ["KLAMM_RUN_DIR"]) / f"state-{os.environ.get('KLAMM_INSTANCE', '1')}",
        processing_guarantee="exactly-once" if FIXED else "at-least-once",  # Bug: at-least-once-total
        on_consumer_error=skip_garbage if FIXED else None,  # Bug: crash-at-garbage
    )
    orders = app.dataframe(app.topic("orders"))
    if FIXED:  # Bug: crash-at-tombstone
        orders = orders.filter(is_valid)
    orders.apply(add_up, stateful=True).to_topic(app.topic("totals"))
    app.run()


if __name__ == "__main__":
    main()
