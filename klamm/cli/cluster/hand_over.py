"""The options and output of `klamm cluster hand-over`. The logic is in `klamm.handover`."""

from __future__ import annotations

import argparse
import json
import re
import sys
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.cluster import new_node_options
from klamm.cli.connecting import (
    access_of,
    add_server_argument,
    named_servers,
    open_client,
    parse_bootstrap,
    report,
    seconds,
    servers_of,
)
from klamm.client.blocking import Client, Unreachable, failure_text
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.addresses import address_text
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.handover.options import HandOverOptions
    from klamm.handover.steps import HandOver, Waiting

_REQUEST_TIMEOUT_S: Final = 20.0
_RATE_MIN, _RATE_MAX = 1024, 2**62
_PROGRESS_S: Final = 2.0
"""The minimum interval between two progress lines."""
_EPILOG = """\
steps:
  join         writes the files of the new nodes, and waits for the nodes
  replicas     moves all partitions; from here on, the way back is another hand-over
  controllers  moves the metadata quorum
  leave        removes the old nodes; klamm exits automatically

The command can be interrupted at any time. Run it again to resume.
--throttle must be higher than your producers' write rate.

exit status: 0 done, or no obstacle in a dry run; 1 an obstacle, or no progress; 2 invalid input, or no broker responds

examples:
  klamm cluster hand-over --dry-run
  klamm cluster hand-over --brokers 3 --start --kafka-home /opt/kafka
  klamm cluster hand-over --hosts kafka1,kafka2,kafka3 --brokers 3 --replication-factor 3
  klamm cluster hand-over -b kafka1:9092 --to klamm --start"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add_server_argument(parser)
    add = parser.add_argument
    add("--to", type=str.lower, choices=["kafka", "klamm"], default="kafka", help="the target (default: kafka)")
    add("--dry-run", action="store_true", help="only show the plan and any obstacles")
    add("--yes", action="store_true", help="do not ask for confirmation; required without a terminal")
    add("--until", choices=["join", "replicas", "controllers"], metavar="STEP", help="stop after this step")
    add("--dir", metavar="DIR", help="directory for the new nodes (default: hand-over-to-kafka or -klamm)")
    add("--throttle", type=_rate, default="50M", metavar="RATE",
        help="replication throttle per broker in bytes per second, or 0 for none (default: 50M)")  # fmt: skip
    add("--replication-factor", type=_count, metavar="N", help="replicas per partition (default: unchanged)")
    add("--timeout", type=seconds, default=900.0, metavar="SECONDS",
        help="give up after this time without progress (default: 900)")  # fmt: skip
    add("--json", action="store_true", help="print one JSON object for each event, with step, text and event "
        "(begin, files, waiting, progress, end, stopped or done)")  # fmt: skip
    new_node_options.add_arguments(parser)


def _rate(text: str) -> int:
    match = re.fullmatch(r"([0-9]{1,19}(?:\.[0-9]+)?) ?([kmg]?)i?b?(?:/s)?", text.strip().lower())
    rate = int(float(match[1]) * 1024 ** " kmg".index(match[2] or " ")) if match else -1
    if not match or (float(match[1]) and not _RATE_MIN <= rate <= _RATE_MAX):
        raise argparse.ArgumentTypeError(f"must be bytes a second from 1K on, such as 50M, or 0, not {text!r}")
    return rate


def _count(text: str) -> int:
    if not re.fullmatch("[1-9][0-9]{0,3}", text):
        raise argparse.ArgumentTypeError(f"must be a number from 1 on, not {text!r}")
    return int(text)


class _Output:
    """Prints a hand-over's events, as text or as one JSON object per line."""

    def __init__(self, *, is_json: bool) -> None:
        self.step, self._is_json = "check", is_json
        self._last, self._last_s = "", 0.0

    def tell(self, event: str, lines: Sequence[str], **facts: Any) -> None:
        if self._is_json:
            print(json.dumps({"step": self.step, "event": event, "text": "\n".join(lines), **facts}), flush=True)
        elif lines:
            print("\n".join(map(plain, lines)), flush=True)

    def waiting(self, waiting: Waiting) -> None:
        is_figure = "bytes" in waiting.facts
        if (text := f"{waiting}{waiting.facts.get('nodes')}") == self._last:
            return
        if not is_figure or time.monotonic() >= self._last_s + _PROGRESS_S:
            self._last = text
            self._last_s = time.monotonic() if is_figure else 0.0
            self.tell("progress" if waiting.is_progress else "waiting", [f"  {waiting}"], **waiting.facts)


def run(args: argparse.Namespace) -> int:
    from klamm.handover.steps import HandOver, Stopped

    def connect(addresses: Sequence[str]) -> Client:
        return open_client(parse_bootstrap(",".join(addresses)), access, _REQUEST_TIMEOUT_S, "klamm-cluster")

    output, hand_over = _Output(is_json=args.json), None
    try:
        access, options = access_of(args), new_node_options.options_from(args)
        servers = _servers(args)
        hand_over = HandOver(
            connect, servers, options, time, output.waiting, rate=args.throttle, timeout_s=args.timeout
        )
        if named_servers(args) is not None:
            hand_over.require_named_cluster(servers)
        return _hand_over(hand_over, options, args, output)
    except Stopped as stopped:
        output.tell("stopped", [], reasons=stopped.reasons)
        for reason in stopped.reasons:
            report(reason)
        return report("the hand-over has stopped, and the cluster runs on. The same command continues it")
    except KeyboardInterrupt:
        return report("stopped. Partitions that are moving go on, and the same command continues the hand-over", 130)
    except Unreachable as error:
        return report(f"no broker responds: {error}", 2)
    except (KafkaError, ProtocolError) as error:
        return report(failure_text(error))
    except BrokenPipeError:
        raise
    except OSError as error:
        return report(f"{error.filename}: {error.strerror}" if error.filename else error, 2)
    except ValueError as error:
        return report(error, 2)
    finally:
        if hand_over is not None:
            hand_over.close()


def _servers(args: argparse.Namespace) -> list[str]:
    return [address_text(*server) for server in servers_of(args)]


def _cluster_options(args: argparse.Namespace) -> list[str]:
    """Return the options with which another command reaches the same cluster."""
    words = []
    if args.bootstrap_server is not None:
        words += ["--bootstrap-server", args.bootstrap_server]
    if args.command_config is not None:
        words += ["--command-config", args.command_config]
    return words


def _hand_over(hand_over: HandOver, options: HandOverOptions, args: argparse.Namespace, output: _Output) -> int:
    from klamm.handover import messages, new_nodes
    from klamm.handover.steps import JOIN, LEAVE, STEPS

    output.tell("begin", [])
    obstacles = hand_over.check(is_dry=args.dry_run)
    plan = hand_over.plan
    if not plan.old and not obstacles:
        servers = messages.addresses(plan)
        output.tell("done", messages.ending(plan, options, servers), bootstrap_servers=servers)
        return 0
    lines = [*messages.overview(plan, options, args.throttle), *_listed("notes", plan.target.notes)]
    lines += _listed("in the way", obstacles) if obstacles else ["", "Nothing is in the way."]
    facts = {"old": sorted(plan.old), "new": sorted(plan.staying), "notes": plan.target.notes, "obstacles": obstacles}
    output.tell("end", lines, **facts)
    if obstacles or args.dry_run:
        return int(bool(obstacles))
    for step in STEPS:
        question = {JOIN: "Begin?", LEAVE: "Remove the old nodes? Clients need the new addresses afterwards."}.get(step)
        if question and not args.yes and not _agrees(question):
            return report("stopped. The same command continues the hand-over")
        output.step, began_s = step, time.monotonic()
        output.tell("begin", ["", f"{step}:"])
        if step == JOIN:
            if plan.target.nodes:
                new_nodes.write(plan.target, options, [*_servers(args), *(node.address for node in plan.state.nodes)])
            output.tell("files", messages.starting(plan, options), files=[str(node.config) for node in plan.nodes])
        hand_over.run(step)
        took_s, servers = round(time.monotonic() - began_s, 1), ",".join(hand_over.addresses)
        lines = messages.after_joining(plan, options, servers, _cluster_options(args)) if step == JOIN else []
        output.tell("end", [*lines, f"  done in {took_s} s"], seconds=took_s, bootstrap_servers=servers)
        if step == args.until:
            return 0
    output.tell("done", ["", *messages.ending(plan, options, servers)], bootstrap_servers=servers)
    return 0


def _listed(title: str, sentences: Sequence[str]) -> Iterator[str]:
    if sentences:
        yield from ("", f"{title}:", *(f"  - {sentence}" for sentence in sentences))


def _agrees(question: str) -> bool:
    """Ask a yes/no question on the terminal, and return whether the user agrees.

    Raises ValueError if stdin is not a terminal.
    """
    if sys.stdin is None or not sys.stdin.isatty():
        raise ValueError("there is no terminal to ask for confirmation: add --yes")
    print(f"\n{question} [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")
