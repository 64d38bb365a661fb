"""Takes bookings over HTTP, and announces them in Kafka through an outbox table in PostgreSQL."""

import json
import os
import signal
import sys
import threading

import psycopg
from confluent_kafka import KafkaException, Producer
from flask import Flask, request
from werkzeug.serving import make_server

FIXED = "--fixed" in sys.argv
POLL_S = 0.25

app = Flask(__name__)
stopping = threading.Event()


def connect() -> psycopg.Connection:
    return psycopg.connect(os.environ["DATABASE_URL"], autocommit=True, connect_timeout=5)


@app.post("/bookings")
def book() -> tuple[str, int]:
    booking = request.form.get("booking", type=int)
    if booking is None:
        return "the field booking must be a number", 400
    try:
        with connect() as database, database.transaction():
            if database.execute("INSERT INTO bookings VALUES (%s) ON CONFLICT DO NOTHING", (booking,)).rowcount:
                event = json.dumps({"booking": booking, "status": "confirmed"})
                database.execute("INSERT INTO outbox (key, value) VALUES (%s, %s)", (str(booking), event))
    except psycopg.OperationalError as error:
        return f"try again later: {error}", 503
    return "", 201


def send(producer: Producer, key: str, value: str) -> None:
    errors = []
    producer.produce("bookings", value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


def publish_pending(database: psycopg.Connection, producer: Producer) -> None:
    rows = database.execute("SELECT id, key, value FROM outbox WHERE sent_at IS NULL ORDER BY id LIMIT 100").fetchall()
    for row_id, key, value in rows:
        if FIXED:
            send(producer, key, value)
        database.execute("UPDATE outbox SET sent_at = now() WHERE id = %s", (row_id,))
        if not FIXED:  # Bug: marked-before-sent
            send(producer, key, value)


def relay() -> None:
    producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "message.timeout.ms": 10_000})
    while not stopping.is_set():
        try:
            with connect() as database:
                while not stopping.wait(POLL_S):
                    publish_pending(database, producer)
        except (psycopg.Error, KafkaException) as error:
            print(f"the relay will try again: {error}", flush=True)
            stopping.wait(POLL_S)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    server = make_server("127.0.0.1", int(os.environ["KLAMM_PORT"]), app, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    relay_thread = threading.Thread(target=relay)
    relay_thread.start()
    relay_thread.join()
    server.shutdown()


if __name__ == "__main__":
    main()
