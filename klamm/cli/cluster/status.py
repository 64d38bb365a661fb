"""`klamm cluster status`: nodes, quorum and partitions of a running cluster, as tables or JSON."""

from __future__ import annotations

import argparse
import json
from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from klamm.cli.connecting import access_of, add_server_argument, open_client, report, seconds, servers_of
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.humanize import noun_for
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

    from klamm.client.cluster import ClusterState, NodeState, PartitionState, QuorumReplica
    from klamm.handover.members import Remainder, Software

ROWS_MAX: Final = 30
_PROBE_TIMEOUT_S: Final = 2.0
"""The timeout for asking a node which software it runs. It is short because a firewall may block the controllers."""
_EPILOG = """\
exit status: 0 all nodes are available and all replicas in sync, 1 the cluster has problems, 2 no broker responds

examples:
  klamm cluster status
  klamm cluster status --bootstrap-server kafka1:9092,kafka2:9092 --all
  klamm cluster status --json | jq '.topics[].partitions[] | select(.leader_id < 0)'"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add_server_argument(parser)
    parser.add_argument("--all", action="store_true", help=f"show all topics, not only the first {ROWS_MAX}")
    parser.add_argument("--json", action="store_true", help="print everything, with each partition, as one JSON object")
    parser.add_argument(
        "--timeout", type=seconds, default=10.0, metavar="SECONDS", help="how long to wait for a response (default: 10)"
    )


def run(args: argparse.Namespace) -> int:
    from klamm.client.cluster import describe_cluster
    from klamm.handover import members

    try:
        with open_client(servers_of(args), access_of(args), args.timeout, "klamm-cluster") as client:
            state = client.run(describe_cluster())
            software = members.software_of(client, state, min(args.timeout, _PROBE_TIMEOUT_S))
            left = client.run(members.remainder(state))
    except (KafkaError, ProtocolError, OSError, ValueError) as error:
        return report(error, 2)
    if args.json:
        facts = state.as_json()
        for row in facts["nodes"]:
            row["software"] = software[row["node_id"]].name if row["node_id"] in software else None
        print(json.dumps({**facts, "hand_over": left and left._asdict()}, indent=1))
    else:
        from rich.console import Console

        console = Console(highlight=False)
        if not console.is_terminal:
            console = Console(highlight=False, width=160)  # a pipe has no width: avoid truncated columns
        show(console, state, software, left, show_all=args.all)
    return 0 if state.is_healthy else 1


def show(
    console: Console,
    state: ClusterState,
    software: Mapping[int, Software] = MappingProxyType({}),
    left: Remainder | None = None,
    *,
    show_all: bool = False,
) -> None:
    """Print the status tables. Each node's software is shown if the nodes differ or a hand-over is running."""
    quorum = state.quorum
    leader = f"node {quorum.leader_id}" if quorum.leader_id >= 0 else "[red]none[/]"
    cluster_id = _literal(state.cluster_id)
    console.print(f"cluster [bold]{cluster_id}[/], active controller [bold]{leader}[/], epoch {quorum.leader_epoch}")
    console.print()
    is_mixed = left is not None or len(set(software.values())) > 1
    console.print(_nodes(state, software if is_mixed else None))
    console.print(_quorum(state))
    topics = _topics(state, None if show_all else ROWS_MAX)
    if topics.row_count:
        console.print(topics)
    rows = [partition for partition in state.partitions if partition.is_offline or partition.is_under_replicated]
    if rows:
        console.print(_unhealthy(rows[:ROWS_MAX]))
        if len(rows) > ROWS_MAX:
            console.print(f"... and {len(rows) - ROWS_MAX} more partitions (--json shows all)")
    if is_mixed:
        console.print(_left_to_move(state, software, left))
    console.print(_summary(state))


def _left_to_move(state: ClusterState, software: Mapping[int, Software], left: Remainder | None) -> str:
    """Describe the partitions and voters that a running hand-over still has to move.

    If no hand-over is running, `left` is None. The text then says how many partitions and voters are on klamm nodes,
    and how many are on Kafka nodes.
    """
    from klamm.handover.members import held_by, nodes_text
    from klamm.system.humanize import counted

    def describe(held: Remainder) -> str:
        amounts = f"{counted(held.partitions, 'partition')} and {counted(len(held.voters), 'voter')}"
        return f"{amounts} on {nodes_text(held.nodes, software)}"

    if left is not None:
        return f"hand-over: {describe(left)} are left to move; the same command continues it"
    kinds = sorted(set(software.values()))
    return "; ".join(describe(held_by(state, {node for node in software if software[node] == kind})) for kind in kinds)


def _literal(value: object) -> str:
    """Escape text from the cluster, so that it is neither rich's markup nor a control sequence."""
    from rich.markup import escape

    return escape(plain(str(value)))


def _table(title: str, *columns: str) -> Table:
    """Create a table. Columns whose name begins with `#` hold numbers and are right-aligned."""
    from rich import box
    from rich.table import Table

    table = Table(title=title, title_justify="left", title_style="bold", box=box.SIMPLE_HEAD, pad_edge=False)
    for column in columns:
        table.add_column(column.removeprefix("#"), justify="right" if column.startswith("#") else "left", no_wrap=True)
    return table


def _nodes(state: ClusterState, software: Mapping[int, Software] | None) -> Table:
    racks = any(node.rack for node in state.nodes)
    columns = ["#node", "address", "roles", *(["rack"] if racks else []), "state"]
    if software is not None:
        columns.insert(1, "runs")
    table = _table("nodes", *columns, "#leaders", "#replicas", "#out of sync")
    for node in state.nodes:
        is_active = node.node_id == state.quorum.leader_id
        roles = ", ".join(node.roles) + (" [green](active)[/]" if is_active else "")
        cells = [str(node.node_id), _literal(node.address or "?"), roles]
        cells += [*([_literal(node.rack or "")] if racks else []), _state(node)]
        if software is not None:
            cells.insert(1, software[node.node_id].name if node.node_id in software else "?")
        if "broker" in node.roles:
            cells += [str(node.leaders), str(node.replicas), _bad(node.out_of_sync)]
        table.add_row(*cells)
    return table


def _state(node: NodeState) -> str:
    if node.is_fenced:
        return "[red]fenced[/]"
    return "[red]not fetching[/]" if node.is_silent else "[green]available[/]"


def _quorum(state: ClusterState) -> Table:
    quorum = state.quorum
    table = _table(f"quorum (committed up to {quorum.high_watermark})", "#node", "role", "#end", "#lag", "caught up")
    for replicas, role in ((quorum.voters, "voter"), (quorum.observers, "observer")):
        for replica in sorted(replicas, key=lambda replica: replica.node_id):
            is_leader = replica.node_id == quorum.leader_id and role == "voter"
            lag = f"[yellow]{replica.lag}[/]" if replica.is_silent else str(replica.lag)
            caught_up = "" if is_leader else _caught_up(replica)
            end, lag = (str(replica.end_offset), lag) if replica.end_offset >= 0 else ("unknown", "unknown")
            table.add_row(str(replica.node_id), "[green]leader[/]" if is_leader else role, end, lag, caught_up)
    return table


def _caught_up(replica: QuorumReplica) -> str:
    if replica.caught_up_ms_ago is None:
        return "[red]not since the election[/]"  # a new leader knows nothing of earlier epochs
    ago_s = replica.caught_up_ms_ago / 1000
    return f"[red]{ago_s:.0f} s ago[/]" if replica.is_silent else f"{ago_s:.1f} s ago"


def _topics(state: ClusterState, rows_max: int | None) -> Table:
    by_topic: dict[str, list[PartitionState]] = {}
    for partition in state.partitions:
        by_topic.setdefault(partition.topic, []).append(partition)
    shown = list(by_topic.items())[:rows_max]
    title = "topics" if len(shown) == len(by_topic) else f"topics (the first {len(shown)} of {len(by_topic)})"
    table = _table(title, "topic", "#partitions", "#replicas", "#under-replicated", "#offline", "#not preferred")
    for name, partitions in shown:
        replicas = sorted({len(partition.replicas) for partition in partitions})
        table.add_row(
            name + (" [dim](internal)[/]" if name in state.internal_topics else ""),
            str(len(partitions)),
            "-".join(map(str, dict.fromkeys((replicas[0], replicas[-1])))),
            _bad(sum(partition.is_under_replicated for partition in partitions)),
            _bad(sum(partition.is_offline for partition in partitions)),
            str(sum(not partition.has_preferred_leader for partition in partitions)),
        )
    return table


def _unhealthy(partitions: list[PartitionState]) -> Table:
    table = _table("unhealthy partitions", "partition", "#leader", "#epoch", "replicas", "in sync", "eligible")
    for partition in partitions:
        leader = "[red]none[/]" if partition.is_offline else str(partition.leader_id)
        lists = [",".join(map(str, ids)) for ids in (partition.replicas, partition.isr, partition.eligible)]
        table.add_row(f"{partition.topic}-{partition.index}", leader, str(partition.leader_epoch), *lists)
    return table


def _summary(state: ClusterState) -> str:
    under, offline = len(state.under_replicated), len(state.offline)
    unavailable = [str(node.node_id) for node in state.unavailable]
    words = [f"{len(state.partitions)} partitions: {_bad(under)} under-replicated, {_bad(offline)} offline"]
    if unavailable:
        words.append(f"[red]{noun_for(len(unavailable), 'node')} {', '.join(unavailable)} unavailable[/]")
    return "; ".join(words) + ("; [green]healthy[/]" if state.is_healthy else "")


def _bad(count: int) -> str:
    """Format a count that should be 0, in red if it is not."""
    return f"[red]{count}[/]" if count else str(count)
