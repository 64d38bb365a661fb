"""`klamm ready`: waits until a broker accepts requests."""

from __future__ import annotations

import argparse
import time

from klamm.cli.client_access import OPEN, ClientSecurity
from klamm.cli.connecting import PAUSE_S, access_of, add_server_argument, open_client, report, seconds, servers_of
from klamm.client.blocking import Unreachable, failure_text
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.addresses import Address

_TRY_S = 5.0
"""The timeout for one connection attempt.

It is needed because a port forwarder can accept a connection long before the broker starts, and then never respond.
"""
_EPILOG = """\
exit status: 0 ready, 1 not ready in time, 2 invalid arguments

examples:
  klamm ready && run-tests
  klamm ready --bootstrap-server kafka:9092 --brokers 3 --timeout 60
  klamm ready --timeout 0                       check once, do not wait"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add_server_argument(parser)
    parser.add_argument(
        "--timeout", type=seconds, default=30.0, metavar="SECONDS", help="how long to wait (default: 30)"
    )
    parser.add_argument(
        "--brokers", type=int, default=1, metavar="N", help="wait until the cluster has N brokers (default: 1)"
    )
    parser.add_argument("--json", action="store_true", help="print the address of the broker as JSON")


def run(args: argparse.Namespace) -> int:
    try:
        servers, access = servers_of(args), access_of(args)
    except (OSError, ValueError) as error:
        return report(error, 2)
    try:
        server = await_brokers(servers, args.brokers, args.timeout, access)
    except Unreachable as error:
        return report(f"not ready after {args.timeout:g} s: {error}")
    print(f'{{"ready": true, "address": "{server}"}}' if args.json else f"{server} is ready")
    return 0


def await_brokers(servers: list[Address], brokers: int, timeout_s: float, access: ClientSecurity = OPEN) -> str:
    """Wait until a broker responds and lists at least `brokers` brokers, and return its address.

    Makes at least one attempt. On timeout, raises Unreachable with the last attempt's error.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        left_s = deadline - time.monotonic()
        try:
            with open_client(servers, access, min(max(left_s, 1.0), _TRY_S)) as client:
                count = len(client.metadata().brokers)
                if count >= brokers:
                    return client.server
                reason = f"{client.server} knows of {count} of {brokers} brokers"
        except (ProtocolError, KafkaError) as error:
            reason = failure_text(error)
        if time.monotonic() + PAUSE_S >= deadline:
            raise Unreachable(reason)
        time.sleep(PAUSE_S)
