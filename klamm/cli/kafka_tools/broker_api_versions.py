"""`kafka-broker-api-versions`: lists the brokers of a cluster and their API versions."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Final

from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect
from klamm.client.blocking import failure_text
from klamm.client.completeness import warn_of_down_brokers
from klamm.kproto.apis import APIS, BROKER
from klamm.kproto.errors import KafkaError, ProtocolError

OPTIONS: Final = CONNECTION_OPTIONS


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool helps to retrieve broker version information.", OPTIONS)
    args = parser.parse(arguments)
    parser.require(args, "bootstrap-server")
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            client.run(warn_of_down_brokers())
            for broker in sorted(client.metadata().brokers, key=lambda broker: int(broker.node_id)):
                start = (
                    f"{broker.host}:{broker.port} (id: {broker.node_id} rack: {broker.rack or 'null'} isFenced: false)"
                )
                try:
                    versions = client.versions(broker.node_id)
                except KafkaError as error:
                    print(f"{start} -> ERROR: {failure_text(error)}")
                else:
                    print(f"{start} -> (\n\t{_versions_text(versions)}\n)")
        return 0
    except (ToolError, ProtocolError, KafkaError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1


def _versions_text(versions: Mapping[int, tuple[int, int]]) -> str:
    known = {key for key, api in APIS.items() if api.listeners & BROKER}
    rows = []
    for key in sorted(known | versions.keys()):
        api = APIS.get(key)
        title = f"{api.name if api else 'UNKNOWN'}({key})"
        if key not in versions:
            rows.append(f"{title}: UNSUPPORTED")
            continue
        low, high = versions[key]
        span = str(low) if low == high else f"{low} to {high}"
        if api is None:
            usable = ""
        elif max(low, api.low) <= min(high, api.high):
            usable = f" [usable: {min(high, api.high)}]"
        else:
            usable = f" [unusable: node too {'new' if low > api.high else 'old'}]"
        rows.append(f"{title}: {span}{usable}")
    return ",\n\t".join(rows)
