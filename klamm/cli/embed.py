"""`klamm embed`: runs a cluster for the tests of another program. The packages in clients/ start this command.

Like `klamm.testing.Cluster`, it runs all nodes in one process.
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import json
import logging
import sys
from typing import TYPE_CHECKING, Any

from klamm.launch.spec import ClusterSpec
from klamm.system import processes
from klamm.system.collector import collector_paused

if TYPE_CHECKING:
    from klamm.testing.cluster_thread import ClusterThread

_EPILOG = """\
The first line of the standard input has the options, as the JSON of `klamm start --spec`. The data is in memory and
all ports are free ones, unless the options say otherwise. Variables that begin with KAFKA_ are ignored.

The command prints one line of JSON: the addresses, the settings for clients and the URL of the controls, or
{"error": ...}. The cluster ends when the standard input closes."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG


def run(args: argparse.Namespace) -> int:
    from klamm.control.errors import ClusterError
    from klamm.system.descriptors import raise_descriptor_limit

    processes.interrupt_on_stop()
    raise_descriptor_limit()
    with processes.take_standard_output() as output, contextlib.ExitStack() as running:
        try:
            spec = _completed(ClusterSpec.from_json(sys.stdin.buffer.readline()))
            ready = _start(spec, running)
        except (ValueError, RecursionError, ClusterError, OSError) as error:
            is_syntax = isinstance(error, json.JSONDecodeError | RecursionError)
            cause = (
                "the first line of the standard input must be a JSON object, such as {}" if is_syntax else str(error)
            )
            print(json.dumps({"error": cause}), file=output)
            return 1
        print(json.dumps(ready), file=output, flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            while sys.stdin.buffer.readline():
                pass
    return 0


def _completed(spec: ClusterSpec) -> ClusterSpec:
    """Return `spec` with the defaults for tests: data in memory and free ports. Raises ValueError."""
    if spec.restart:
        raise ValueError("restart has no effect here: the control `node` starts a node again")
    has_directory = spec.data_dir or not spec.settings.keys().isdisjoint({"log.dirs", "log.dir"})
    spec = spec._replace(brokers=spec.brokers or None, memory=spec.memory or not has_directory, port=spec.port or 0)
    spec = spec.for_tests()
    spec.check_as_arguments()
    return spec


def _start(spec: ClusterSpec, running: contextlib.ExitStack) -> dict[str, Any]:
    """Start the cluster, and return the JSON object to print.

    Only startup warnings go to standard error. Later warnings are available from the `report` control.
    """
    with collector_paused():
        from klamm.testing.cluster_thread import ClusterThread

        host = ClusterThread(spec, as_processes=False)
    running.callback(host.stop)
    ready = {**host.ready(), "control": host.open_private_port()}
    logging.getLogger("klamm").addHandler(logging.NullHandler())
    gc.freeze()
    return ready | _for_clients(host, ready["bootstrap_servers"])


def _for_clients(host: ClusterThread, servers: str) -> dict[str, dict[str, str]]:
    if host.preset is None:
        return {name: {"bootstrap.servers": servers} for name in ("client_config", "client_properties")}
    from klamm.presets.snippets import java_settings, librdkafka

    return {
        "client_config": librdkafka(host.preset, servers),
        "client_properties": java_settings(host.preset, servers),
    }
