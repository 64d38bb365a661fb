"""`klamm version`: the versions of klamm, Python and the Kafka protocol."""

from __future__ import annotations

import argparse
import json
import platform

from klamm import __version__
from klamm.kproto.release import KAFKA_RELEASE


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print JSON")


def run(args: argparse.Namespace) -> int:
    versions = {"klamm": __version__, "kafka": KAFKA_RELEASE, "python": platform.python_version()}
    text = "klamm {klamm} (Kafka protocol {kafka}, Python {python})".format_map(versions)
    print(json.dumps(versions) if args.json else text)
    return 0
