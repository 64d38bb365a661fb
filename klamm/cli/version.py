"""`klamm version`: the versions of klamm, Python and the Kafka protocol."""

from __future__ import annotations

import argparse
import json
import platform

from klamm import __version__, native
from klamm.kproto.release import KAFKA_RELEASE


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.add_argument("--verbose", action="store_true", help="also show whether the C extension is in use")


def run(args: argparse.Namespace) -> int:
    versions: dict[str, object] = {"klamm": __version__, "kafka": KAFKA_RELEASE, "python": platform.python_version()}
    text = "klamm {klamm} (Kafka protocol {kafka}, Python {python})".format_map(versions)
    if args.verbose:
        versions["c_extension"] = native.IS_ON
        text += f"\nC extension: {'in use' if native.IS_ON else 'not in use'}"
    print(json.dumps(versions) if args.json else text)
    return 0
