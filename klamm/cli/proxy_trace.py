"""`klamm proxy replay` and `klamm proxy show`: replay or print a trace."""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
from collections import Counter
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, Final

from klamm.cli.connecting import report
from klamm.faults.rules import RuleError
from klamm.system.plain_text import plain
from klamm.system.text_files import MIB, as_utf8, encoding_error, read_chunks

if TYPE_CHECKING:
    from klamm.cli.client_access import ClientSecurity
    from klamm.proxy.addresses import Address
    from klamm.proxy.replay import ReplayResult
    from klamm.proxy.trace import Trace, TraceStream

_HEADER_BYTES_MAX: Final = 64 * 1024
"""Checked first, so that a wrong file is refused before the much higher limit for other lines is reached."""
_REPLAY_BYTES_MAX: Final = 2048 * MIB
"""A replay keeps the whole trace in memory."""


def run_trace(args: argparse.Namespace, to: Address | None, access: ClientSecurity) -> int:
    """Show or replay a trace, and return the exit status. Raises RuleError, TraceError or OSError.

    A replay returns 1 if any response differs from the recorded one, or if there was nothing to compare.
    """
    from klamm.proxy.trace import TraceError, read_trace, stream_trace

    if args.trace is None:
        raise RuleError(f"klamm proxy {args.action} requires a trace: a file written with --record")
    try:
        if args.action == "show":
            return _show(args, stream_trace(_lines(args.trace, None)))
        trace = read_trace(_lines(args.trace, _REPLAY_BYTES_MAX))
    except TraceError as error:
        raise TraceError(f"{args.trace}: {error}") from None
    except MemoryError:
        raise TraceError(f"{args.trace}: the trace does not fit into memory") from None
    if to is None:
        raise RuleError("klamm proxy replay requires --to, the server that gets the requests")
    if trace.to == args.to and any(event.fields.get("api") == "Produce" for event in trace.events):
        report(f"the trace was recorded from {args.to}: if that server has kept its data, it gets the records twice")
    return _replay(args, trace, to, access)


def _lines(path: str, bytes_max: int | None) -> Iterator[str]:
    """Yield the lines of a trace. Raises TraceError or OSError."""
    from klamm.cli.record_streams import split_lines
    from klamm.proxy.trace import TraceError

    number = 1
    try:
        chunks = as_utf8(read_chunks(path, bytes_max))
        first = next(chunks, b"")
        if len(first.partition(b"\n")[0]) > _HEADER_BYTES_MAX:
            raise ValueError("line 1 is longer than the limit of 64 KiB for a header; use a file written with --record")
        for line in chain.from_iterable(split_lines(chain([first], chunks))):
            yield line.decode()
            number += 1
    except UnicodeDecodeError as error:
        raise TraceError(str(encoding_error(error, first_line=number))) from None
    except ValueError as error:
        raise TraceError(str(error)) from None


def _replay(args: argparse.Namespace, trace: Trace, to: Address, access: ClientSecurity) -> int:
    from klamm.kproto.errors import KafkaError
    from klamm.proxy.replay import CLOSED, RESPONSE_TIMEOUT_MS, Replay, difference_lines, summary
    from klamm.runtime.clock import SystemClock
    from klamm.runtime.network import TcpNetwork, TlsClientNetwork

    async def replayed() -> ReplayResult:
        clock = SystemClock(asyncio.get_running_loop())
        network = TcpNetwork() if access.tls is None else TlsClientNetwork(access.tls)
        timeout_ms = RESPONSE_TIMEOUT_MS if args.timeout is None else args.timeout * 1000
        return await Replay(
            trace, to, network=network, clock=clock, login=access.login, pace=args.pace, timeout_ms=timeout_ms
        ).run()

    try:
        result = asyncio.run(replayed())
    except KafkaError as error:
        raise RuleError(f"cannot log in to {args.to}: {error.message or error}") from None
    if result.comparisons and result.comparisons[-1].response == CLOSED:
        print("klamm: the server closed connections. For TLS or SASL, use --tls or --command-config", file=sys.stderr)
    way_out = "To replay them, record with --record-secrets"
    if result.hidden_settings:
        names = ", ".join(map(repr, result.hidden_settings))
        print(f"klamm: settings whose secrets are hidden were not sent ({names}). {way_out}", file=sys.stderr)
    for api, count in Counter(result.redacted).items():
        print(f"klamm: {api} requests whose secrets are hidden were not sent ({count}). {way_out}", file=sys.stderr)
    if args.json:
        for row in result.different:
            for path, was, now in row.differences:
                fields = {"connection": row.connection, "api": row.api, "version": row.version,
                        "correlation_id": row.correlation_id, "path": path, "recorded": was, "now": now}  # fmt: skip
                print(json.dumps(fields, ensure_ascii=False))
        print(json.dumps(summary(result)))
    else:
        for line in difference_lines(result):
            print(plain(line))
        totals, redacted_count = summary(result), len(result.redacted)
        redacted = f", {redacted_count} not sent because of hidden secrets" if redacted_count else ""
        print(
            f"{totals['answers']} responses: {totals['equal']} equal, {totals['different']} different; "
            f"{totals['settled']} recorded while the server was starting, {totals['asked_again']} requests repeated, "
            f"{totals['left_out'] - redacted_count} not in the trace{redacted}"
        )
    if not result.comparisons:
        print(f"klamm: nothing was compared: {args.trace} has no request with a response", file=sys.stderr)
    return 1 if result.different or not result.comparisons else 0


def _show(args: argparse.Namespace, trace: TraceStream) -> int:
    from klamm.kproto.message_summary import TopicNames
    from klamm.proxy.playback import TraceClock, play_back
    from klamm.proxy.printer import Printer

    clock = TraceClock()
    play_back(trace, Printer(sys.stdout.write, clock, TopicNames(), form=args.show, is_json=args.json), clock)
    return 0
