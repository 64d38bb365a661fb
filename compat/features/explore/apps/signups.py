"""Takes sign-ups over HTTP and writes each one to Kafka, with Flask and confluent-kafka."""

import json
import os
import signal
import sys
import threading
from concurrent.futures import Future

from confluent_kafka import Producer
from flask import Flask, request
from werkzeug.serving import make_server

FIXED = "--fixed" in sys.argv

app = Flask(__name__)
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "message.timeout.ms": 5000})


@app.post("/signups")
def sign_up() -> tuple[str, int]:
    user = request.form.get("user", type=int)
    if user is None:
        return "the field user must be a number", 400
    delivery = Future()
    event = json.dumps({"user": user, "plan": "trial"})
    producer.produce("signups", event, str(user), on_delivery=lambda error, _: delivery.set_result(error))
    if not FIXED:  # Bug: responds-before-acknowledgement
        return "", 201
    if error := delivery.result():
        return f"try again later: {error.str()}", 503
    return "", 201


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    server = make_server("127.0.0.1", int(os.environ["KLAMM_PORT"]), app, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    while not stopping.is_set():
        producer.poll(0.1)
    server.shutdown()
    producer.flush()


if __name__ == "__main__":
    main()
