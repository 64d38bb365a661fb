"""`klamm proxy`: shows and records the traffic between clients and servers, and injects faults."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import gc
import json
import os
import sys
from collections.abc import Callable, Coroutine
from typing import IO, TYPE_CHECKING

from klamm.cli.ready_file import announce, prepare_ready_file, write_ready
from klamm.launch.own_files import has_other_data, is_trace
from klamm.system.addresses import port_chosen_by
from klamm.system.calls import SYSTEM
from klamm.system.collector import collect_periodically
from klamm.system.plain_text import plain, plain_terminal
from klamm.system.processes import on_stop, on_user_signal

if TYPE_CHECKING:
    from klamm.cli.client_access import ClientSecurity
    from klamm.faults.rules import Rule
    from klamm.kproto.message_summary import TopicNames
    from klamm.proxy.proxy import Proxy
    from klamm.proxy.watcher import Watcher
    from klamm.runtime.clock import Clock

_FLUSH_MS = 200.0

_TLS = ("tls", "tls_ca", "tls_cert", "tls_key")
# The options that each action accepts. The action None runs the proxy.
_OPTIONS = {
    None: (
        "listen", "to", "advertise", "node_ports", *_TLS, "record", "record_secrets", "rules", "fault", "seed", "show",
        "json", "ready_file", "offer_all_versions",
    ),
    "replay": ("to", *_TLS, "command_config", "json", "pace", "timeout"),
    "show": ("show", "json"),
}  # fmt: skip
# Options that have no effect unless one of the listed options is also given.
_REQUIRES = {"tls_key": ("tls_cert",), "record_secrets": ("record",), "seed": ("rules", "fault")}

_EPILOG = """\
Give clients the proxy's address as their bootstrap address. The proxy replaces the addresses in responses,
so clients reach all nodes of the cluster through it. docs/reference/fault-rules.md describes rules,
and docs/guides/proxy.md describes traces and replays.

With --json, a line has time_ms, connection and event (open, request, answer, close or note). Messages add api, version,
correlation_id, size_bytes, took_ms, errors, topics, groups, records_bytes and fault, and with --show full json.

To replay a session with SASL, pass --command-config, or record PLAIN or OAUTHBEARER with --record-secrets. A replay
exits with 0 if all responses are equal, 1 if some differ or none could be compared, and 2 if the trace or an option is
invalid, or the login fails.

examples:
  klamm proxy --listen 127.0.0.1:9192 --to 127.0.0.1:9092
  klamm proxy --listen :9192 --to broker:9092 --record session.trace --show full
  klamm proxy --listen :9192 --to :9092 --fault api=Produce,nth=2,do=error,error=NOT_LEADER_OR_FOLLOWER
  klamm proxy replay session.trace --to 127.0.0.1:9092
  klamm proxy show session.trace"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument(
        "action",
        nargs="?",
        choices=("replay", "show"),
        metavar="replay|show",
        help="replay a trace and compare the responses, or print it",
    )
    parser.add_argument("trace", nargs="?", metavar="TRACE", help="a file written with --record")
    parser.add_argument("--listen", metavar="HOST:PORT", help="address for clients; port 0 picks a free port")
    parser.add_argument("--to", metavar="HOST:PORT", help="a server of the cluster")
    parser.add_argument(
        "--advertise", metavar="HOST", help="host in responses (default: the one that the client connected to)"
    )
    parser.add_argument("--node-ports", metavar="LOW-HIGH", help="ports for the nodes (default: free ports)")
    parser.add_argument(
        "--tls", action="store_true", help="connect to the servers with TLS, using the system's trusted CAs"
    )
    parser.add_argument("--tls-ca", metavar="FILE", help="connect with TLS, and trust these certificates (PEM)")
    parser.add_argument("--tls-cert", metavar="FILE", help="connect with TLS, using this client certificate (PEM)")
    parser.add_argument("--tls-key", metavar="FILE", help="key of --tls-cert, if it is in another file")
    parser.add_argument(
        "--offer-all-versions", action="store_true", help="also offer API versions that the proxy cannot read"
    )
    parser.add_argument("--record", metavar="FILE", help="write a trace")
    parser.add_argument("--record-secrets", action="store_true", help="record SASL bytes and passwords, too")
    parser.add_argument("--rules", metavar="FILE", help="fault rules, as TOML or JSON")
    parser.add_argument("--fault", metavar="RULE", action="append", help="one fault rule; can be repeated")
    parser.add_argument("--seed", type=int, metavar="N", help="makes the random choices of rules reproducible")
    parser.add_argument("--show", choices=("summary", "full", "none"), help="what to print (default: summary)")
    parser.add_argument("--json", action="store_true", help="print one JSON object per line")
    parser.add_argument("--ready-file", metavar="FILE", help="write the address to this file as JSON when ready")
    parser.add_argument("--pace", action="store_true", help="replay: keep the recorded time between requests")
    parser.add_argument(
        "--timeout", type=float, metavar="SECONDS", help="replay: how long to wait for a response (default: 30)"
    )
    parser.add_argument(
        "--command-config", metavar="FILE", help="replay: TLS and SASL, in a properties file as for Kafka's tools"
    )


def run(args: argparse.Namespace) -> int:
    from klamm.faults.rules import RuleError, refuse_unmatchable
    from klamm.proxy.trace import TraceError
    from klamm.server.config.values import ConfigError

    try:
        _check_options(args)
        args.show = args.show or "summary"
        access = _access(args)
        if args.action is not None:
            from klamm.cli.proxy_trace import run_trace

            return run_trace(args, parse_address(args.to) if args.to else None, access)
        if args.listen is None or args.to is None:
            raise RuleError("--listen and --to are required")
        if args.record and has_other_data(args.record, is_trace):
            raise ConfigError("--record", args.record, "a new file, or an earlier trace; this file has other data")
        listen, to, rules = parse_address(args.listen), parse_address(args.to), _rules(args)
        refuse_unmatchable(rules)
        args.node_ports = _ports(args.node_ports)
        prepare_ready_file(args.ready_file)
        return _serve(_run_proxy(args, listen, to, rules, access))
    except (ConfigError, RuleError, TraceError) as error:
        print(f"klamm: {plain(str(error))}", file=sys.stderr)
        return 2
    except OSError as error:
        print(f"klamm: {error.strerror or error}{f': {error.filename}' if error.filename else ''}", file=sys.stderr)
        return 1


def _check_options(args: argparse.Namespace) -> None:
    """Raise RuleError for options that are invalid, conflict, or would have no effect."""
    from klamm.faults.rules import RuleError

    def option(name: str) -> str:
        return f"--{name.replace('_', '-')}"

    def command(action: str | None) -> str:
        return f"klamm proxy {action or '--listen'}"

    names = dict.fromkeys(name for options in _OPTIONS.values() for name in options)
    present = [name for name in names if getattr(args, name) is not None and getattr(args, name) is not False]
    for name in present:
        if name not in _OPTIONS[args.action]:
            others = " and ".join(command(action) for action, options in _OPTIONS.items() if name in options)
            raise RuleError(f"{option(name)} is an option of {others}, not of {command(args.action)}")
        if getattr(args, name) == "":
            raise RuleError(f"{option(name)} must not be empty")
        if name in _REQUIRES and set(_REQUIRES[name]).isdisjoint(present):
            raise RuleError(f"{option(name)} requires {' or '.join(map(option, _REQUIRES[name]))}")
        if name in _TLS and "command_config" in present:
            raise RuleError(f"{option(name)} cannot be combined with --command-config: put its settings into that file")
    if args.action == "show" and args.show == "none":
        raise RuleError("klamm proxy show requires --show summary or --show full")
    if args.timeout is not None and not 0 < args.timeout < float("inf"):
        raise RuleError(f"--timeout must be a number of seconds above 0, not {args.timeout:g}")


def _access(args: argparse.Namespace) -> ClientSecurity:
    """Build the TLS context and login for connecting to the servers. Raises ConfigError or OSError."""
    from klamm.cli.client_access import access_from, read_settings
    from klamm.server.config.sources.environment import file_content
    from klamm.server.config.values import ConfigError

    if not any(getattr(args, name) for name in _TLS):
        return access_from(read_settings(args.command_config))
    files = {
        "ssl.truststore.certificates": ("--tls-ca", args.tls_ca),
        "ssl.keystore.certificate.chain": ("--tls-cert", args.tls_cert),
        "ssl.keystore.key": ("--tls-key", args.tls_key) if args.tls_key else ("--tls-cert", args.tls_cert),
    }
    settings = {"security.protocol": "SSL", "ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM"}
    for name, (option, path) in files.items():
        if path:
            settings[name] = file_content(option, path)
            if not settings[name].strip():
                raise ConfigError(option, path, "a PEM file, not an empty one")
    try:
        return access_from(settings)
    except ConfigError as error:
        raise ConfigError(*files.get(error.name, ("--tls-cert", args.tls_cert)), error.expected) from None


def parse_address(text: str) -> tuple[str, int]:
    """Parse `host:port`, `:port` (127.0.0.1) or `[v6]:port`. Raises RuleError."""
    from klamm.faults.rules import RuleError
    from klamm.system.addresses import PORT_MAX, address_parts

    host, port = address_parts(text)
    if not port.isdecimal() or int(port) > PORT_MAX:
        raise RuleError(f"{text!r} must have the form HOST:PORT")
    return host or "127.0.0.1", int(port)


def _rules(args: argparse.Namespace) -> list[Rule]:
    from klamm.faults.rules import RuleError, check_for_proxy, parse_rule, read_rules
    from klamm.system.text_files import read_text

    rules = []
    if args.rules:
        try:
            rules = read_rules(read_text(args.rules), is_json=args.rules.lower().endswith(".json"))
        except ValueError as error:
            raise RuleError(f"{args.rules}: {error}") from None
    rules += [parse_rule(text) for text in args.fault or ()]
    for rule in rules:
        check_for_proxy(rule)
    return rules


def _serve(proxy: Coroutine[None, None, int]) -> int:
    from klamm.server.network.event_loop import new_event_loop

    with plain_terminal("stderr"), asyncio.Runner(loop_factory=new_event_loop) as runner:
        return runner.run(proxy)


async def _run_proxy(
    args: argparse.Namespace, listen: tuple[str, int], to: tuple[str, int], rules: list[Rule], access: ClientSecurity
) -> int:
    from klamm.kproto.message_summary import TopicNames
    from klamm.proxy.faults import Faults
    from klamm.proxy.proxy import Proxy
    from klamm.runtime.clock import SystemClock
    from klamm.runtime.entropy import SeededEntropy, SystemEntropy
    from klamm.runtime.network import TcpNetwork, TlsClientNetwork
    from klamm.system.privacy import close_to_others

    loop = asyncio.get_running_loop()
    clock, names = SystemClock(loop), TopicNames()
    with contextlib.ExitStack() as files:
        record = files.enter_context(open(args.record, "w", encoding="utf-8")) if args.record else None
        if record is not None and args.record_secrets and os.path.isfile(args.record):
            close_to_others(args.record)
        entropy = SystemEntropy() if args.seed is None else SeededEntropy(args.seed)
        faults = Faults(rules, entropy, names) if rules else None
        proxy = Proxy(
            listen,
            to,
            network=TcpNetwork(),
            upstream=None if access.tls is None else TlsClientNetwork(access.tls),
            clock=clock,
            watcher=_watcher(args, clock, names, record),
            faults=faults,
            names=names,
            advertise=args.advertise,
            ports=args.node_ports,
            hides_unknown_versions=not args.offer_all_versions,
        )
        with port_chosen_by("--listen"):
            await proxy.start()
        await _run_until_stopped(args, proxy, clock, record)
        await proxy.stop()
        report = faults.rules.report() if faults is not None else ()
        announce("".join(f"klamm: {line}\n" for line in report), sys.stderr)
        announce("", sys.stdout)  # output that is buffered for a closed pipe would make the exit fail
    return 0


def _ports(text: str | None) -> range | None:
    from klamm.faults.rules import RuleError

    if text is None:
        return None
    low, _, high = text.partition("-")
    if not low.isdecimal() or not high.isdecimal() or not int(low) <= int(high) <= 0xFFFF:
        raise RuleError(f"--node-ports must be a range such as 9193-9199, not {text!r}")
    return range(int(low), int(high) + 1)


def _watcher(args: argparse.Namespace, clock: Clock, names: TopicNames, record: IO[str] | None) -> Watcher | None:
    from klamm.proxy.printer import NONE, Printer
    from klamm.proxy.trace import TraceWriter
    from klamm.proxy.watcher import Watchers

    watchers: list[Watcher] = []
    if record is not None:
        write = _Output(record.write, f"recording to {args.record} stopped")
        watchers.append(TraceWriter(write, clock, args.to, has_secrets=args.record_secrets))
    if args.show != NONE:
        write = _Output(_print, "printing stopped")
        watchers.append(Printer(write, clock, names, form=args.show, is_json=args.json))
    if not watchers:
        return None
    return watchers[0] if len(watchers) == 1 else Watchers(*watchers)


def _print(text: str) -> None:
    sys.stdout.write(text)
    sys.stdout.flush()


class _Output:
    """Writes to a stream, and discards all output after the first write error.

    The error is not raised, because a full disk or a closed pipe must not stop the proxied traffic.
    """

    def __init__(self, write: Callable[[str], object], on_failure: str) -> None:
        self._write: Callable[[str], object] | None = write
        self._on_failure = on_failure

    def __call__(self, text: str) -> None:
        if self._write is None:
            return
        try:
            self._write(text)
        except OSError as error:
            self._write = None
            with contextlib.suppress(OSError):  # stderr can be the same pipe
                print(f"klamm: {self._on_failure}: {error.strerror or error}", file=sys.stderr)


async def _run_until_stopped(args: argparse.Namespace, proxy: Proxy, clock: Clock, record: IO[str] | None) -> None:
    """Print the address and wait for a stop signal.

    SIGUSR1 or Ctrl-Break releases the messages held by `hold` rules.
    """
    stop = asyncio.Event()
    on_stop(stop.set)
    if proxy.faults is not None:
        on_user_signal(proxy.faults.release)
        if any(rule.do == "hold" for rule in proxy.faults.rules.rules):
            SYSTEM.on_break_key(asyncio.get_running_loop(), proxy.faults.release)
    if args.ready_file:
        write_ready(args.ready_file, {"bootstrap_servers": proxy.address})
    listening = {"event": "listening", "address": proxy.address, "to": args.to}
    line = json.dumps(listening) if args.json else f"listening on {proxy.address}, forwarding to {args.to}"
    with contextlib.suppress(OSError):  # a closed pipe must not stop the proxy
        print(line, flush=True)
    # Everything allocated so far is long-lived, so exclude it from garbage collection.
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 4, 500)  # keeps a generation 1 collection to a few ms
    collect_periodically(asyncio.get_running_loop().call_later)
    flushing = _Flushing(clock, record, args.record) if record is not None else None
    await stop.wait()
    if flushing is not None:
        flushing.stop()


class _Flushing:
    """Flushes the trace file periodically, so that little is lost if the proxy is killed."""

    def __init__(self, clock: Clock, record: IO[str], name: str) -> None:
        self._clock = clock
        self._flush = _Output(lambda _: record.flush(), f"recording to {name} stopped")
        self._run()

    def _run(self) -> None:
        self._flush("")
        self._timer = self._clock.call_later(_FLUSH_MS, self._run)

    def stop(self) -> None:
        self._timer.cancel()
