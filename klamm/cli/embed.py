"""`klamm embed`: runs clusters for the tests of another program. The packages in clients/ start this command.

Like `klamm.testing.Cluster`, it runs all nodes in one process.
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import json
import logging
import os
import sys
import threading
from typing import TYPE_CHECKING, Any, TextIO

from klamm import __version__
from klamm.system import processes
from klamm.system.collector import collector_paused
from klamm.system.text_files import MIB, read_line

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.launch.spec import ClusterSpec
    from klamm.testing.cluster_thread import ClusterThread

_EPILOG = """\
The first line of the standard input has the options, as the JSON of `klamm start --spec`. The data is in memory and
all ports are free ones, unless the options say otherwise. Variables that begin with KAFKA_ are ignored.

The command prints one line of JSON: the addresses, the settings for clients and the URL of the controls, or
{"error": ...}. Both have klamm's version. The cluster ends when the standard input closes.

With --shared, each line is a request: {"id": 1, "start": OPTIONS} starts a cluster, and {"id": 1, "stop": true} stops
it. The command first prints its version, and then responses with these ids. All clusters end when the input closes."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("--shared", action="store_true", help="serve many independent clusters from this process")


def run(args: argparse.Namespace) -> int:
    from klamm.system.descriptors import raise_descriptor_limit

    processes.interrupt_on_stop()
    raise_descriptor_limit()
    output = processes.take_standard_output()
    try:
        return _serve_many(output) if args.shared else _serve_one(output)
    finally:
        with contextlib.suppress(OSError):  # the program has exited
            output.close()


def _serve_many(output: TextIO) -> int:
    with collector_paused():
        from klamm.testing.embedding.shared import serve

    try:
        failures = serve(iter(lambda: read_line(sys.stdin.buffer), b""), output)
    except ValueError as error:
        print(f"klamm: {error}", file=sys.stderr)
        return 1
    _print_stop_failures(failures)
    return 0


def _print_stop_failures(failures: Sequence[str]) -> None:
    """Print why a stop was not clean.

    That is no error, because tests often remove a data directory before its cluster stops, and the Go package fails a
    test for any other exit status than 0.
    """
    with contextlib.suppress(OSError):  # the program has exited
        for failure in failures:
            print(f"klamm: {failure}", file=sys.stderr)


def _serve_one(output: TextIO) -> int:
    from klamm.testing.embedding.starting import START_ERRORS, describe_failure, parse_options

    with contextlib.ExitStack() as running:
        try:
            host, ready = _start(parse_options(read_line(sys.stdin.buffer)), running)
        except START_ERRORS as error:
            failure = describe_failure(error) | {"version": __version__}
            if isinstance(error, json.JSONDecodeError):
                failure["error"] = "the first line of the standard input must be a JSON object, such as {}"
            print(json.dumps(failure), file=output)
            return 1
        print(json.dumps(ready), file=output, flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            while sys.stdin.buffer.readline(MIB):
                pass
    _print_stop_failures(host.stop_failures)
    return 0


def _start(spec: ClusterSpec, running: contextlib.ExitStack) -> tuple[ClusterThread, dict[str, Any]]:
    """Start the cluster, and return it with the JSON object to print.

    Only startup warnings go to standard error. Later warnings are available from the `report` control.
    """
    with collector_paused(), contextlib.ExitStack() as starting:
        from klamm.launch.runner import NO_LIMIT_S
        from klamm.testing.cluster_thread import TIMEOUT_S, ClusterThread
        from klamm.testing.embedding.starting import open_to_program, parse_stop_timeout

        def watch(host: ClusterThread) -> None:
            # The program has its own time limit. The input is not watched at once, because `echo {} |` closes it early.
            timer = threading.Timer(TIMEOUT_S, _stop_at_end_of_input, [host])
            timer.daemon = True
            timer.start()
            starting.callback(timer.cancel)

        stop_s = parse_stop_timeout(os.environ)
        host = ClusterThread(spec, as_processes=False, on_begin=watch, timeout_s=NO_LIMIT_S, stop_timeout_s=stop_s)
    running.callback(host.stop)
    ready = open_to_program(host)
    logging.getLogger("klamm").addHandler(logging.NullHandler())
    gc.freeze()
    return host, ready


def _stop_at_end_of_input(host: ClusterThread) -> None:
    """End a slow startup once the program has exited."""
    with contextlib.suppress(OSError):
        while os.read(sys.stdin.fileno(), 4096):  # unbuffered, because Python cannot exit while a thread has that lock
            pass
    host.begin_stop()
