"""Runs `klamm explore` as a process, and reads its findings."""

import json
import subprocess
import sys

EXPLORE = [sys.executable, "-m", "klamm", "explore"]
BILLING = ["--", sys.executable, "billing.py"]
CONNECT = """
import os, time
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
"""


def explore(project, *arguments):
    return subprocess.run([*EXPLORE, *arguments], cwd=project, capture_output=True, text=True, check=False)


def verdicts(project, *arguments):
    """Return the exit status, and the verdict of each fault."""
    done = explore(project, "--seed", "orders.toml", "--json", "found.json", *arguments)
    assert done.returncode in (0, 1), done.stderr
    runs = json.loads((project / "found.json").read_text())["runs"]
    return done.returncode, {each["fault"]: each["verdict"] for each in runs}


def decisive(finding):
    (step,) = (each for each in finding["timeline"] if each["decisive"])
    return step
