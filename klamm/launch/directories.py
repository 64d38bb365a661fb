"""The data directory of a cluster on one machine.

It has the directories `node-1`, `node-2`, and so on. Each has a `server.properties` and the log directory `data`. A
stored cluster may also have the flat layout, in which `node-1` is itself the log directory.

The first startup formats all nodes with one cluster id, and makes the controllers the voters of the quorum. Dynamic
voters (KIP-853) are stored in the metadata log with their ports and directory ids. Static voters are only a setting, so
their ports can change. Each later startup is checked against the stored state before anything is written.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from klamm.kproto import records
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.uuids import ZERO
from klamm.launch.own_files import has_other_data, is_ready_file
from klamm.launch.settings_sources import read_properties
from klamm.log.dirs import meta_properties
from klamm.log.disk.disk import LockedError, ReadOnlyDisk, RealDisk
from klamm.log.disk.log_dir import LOCK
from klamm.log.disk.staged_disk import StagedDisk, naming_file
from klamm.log.log_config import is_true
from klamm.metadata.raft.history import QuorumHistory, quorum_records
from klamm.metadata.raft.voters import ReplicaKey, Voter, VoterSet
from klamm.metadata.snapshot_file import decode_snapshot, file_name, find_snapshots
from klamm.metadata.storage_format import METADATA_PARTITION_DIR, StorageError
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.listeners import PLAINTEXT
from klamm.server.config.sources.local_cluster import AUTO_JOIN, CONTROLLER_ID_FIRST
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.server.formatting import format_directories, parse_initial_controllers
from klamm.system import real_time
from klamm.system.addresses import address_text, parse_voters
from klamm.system.paths import absolute
from klamm.system.properties import Property, escape_value
from klamm.system.text_files import read_text
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

SETTINGS_FILE: Final = "server.properties"
LOG_DIRECTORY: Final = "data"
STATE_FILE: Final = "cluster.json"
"""The name of the file with the running cluster's addresses. The command that has locked the directory writes it."""
_FORMATTING_FILE: Final = "formatting"
"""The name of the file that holds a new cluster's id and voters until all nodes are formatted.

It lets the next startup finish the formatting if this one is interrupted.
"""
_HEADER: Final = "# Written by `klamm start --brokers`"
_STOPPING_S: Final = 5.0
"""How long startup waits for leftover nodes that are stopping because their parent was killed."""


class _StoredNode(NamedTuple):
    """What is on disk for one node.

    `end` is the (epoch, offset) of the node's last metadata record, or None if the node never ran.
    """

    log_directory: str
    identity: meta_properties.MetaProperties | None
    settings: Mapping[str, str]
    end: tuple[int, int] | None
    voters: VoterSet


class NewNode(NamedTuple):
    """The data that startup writes for a node: its `server.properties`, and the config for formatting its log
    directory.
    """

    properties: Sequence[Property]
    config: BrokerConfig


class ClusterDirectory:
    """Reads and checks a cluster's data directory. Only `open` writes to it.

    The constructor raises StorageError, InvalidMetaProperties or OSError.
    """

    def __init__(self, path: str) -> None:
        self.path, self._shown = absolute(path), path
        if is_in_use(path):
            raise self._in_use()
        names = os.listdir(path) if os.path.isdir(path) else []
        ids = sorted(int(match[1]) for name in names if (match := re.fullmatch(r"node-([1-9][0-9]*)", name)))
        self._nodes = {node_id: _read_node(self._of_node(node_id)) for node_id in ids}
        self._formatted = {node_id: node.identity for node_id, node in self._nodes.items() if node.identity}
        self.cluster_id = next((identity.cluster_id for identity in self._formatted.values()), None)
        newest = max(self._nodes.values(), key=lambda node: (bool(node.voters.voters), node.end or ()), default=None)
        self.voters = VoterSet(()) if newest is None else newest.voters
        """The dynamic voters (KIP-853), read from the node whose metadata log is the most up to date."""
        self.is_new = not self._formatted
        self.initial_voters: str | None = None
        """The initial voters of an earlier startup that was interrupted while formatting, or None."""
        self._refuse_to_replace(_FORMATTING_FILE, rb"\A[^\n]+\n(\d+@\S+)?\Z")
        with contextlib.suppress(FileNotFoundError):
            if text := read_text(f"{self.path}/{_FORMATTING_FILE}", _FORMATTING_FILE):
                self.cluster_id, self.initial_voters = text.split("\n")
                self.voters = parse_initial_controllers(self.initial_voters) if self.initial_voters else VoterSet(())
                self.is_new = True

    # -- paths --

    def _of_node(self, node_id: int) -> str:
        return f"{self.path}/node-{node_id}"

    def settings_file(self, node_id: int) -> str:
        return os.path.join(self._of_node(node_id), SETTINGS_FILE)

    def log_directory(self, node_id: int) -> str:
        """Return a node's log directory. A new node gets the same layout as the existing ones."""
        if node_id in self._formatted:
            return self._nodes[node_id].log_directory
        if any(self._nodes[other].log_directory == self._of_node(other) for other in self._formatted):
            return self._of_node(node_id)
        return f"{self._of_node(node_id)}/{LOG_DIRECTORY}"

    # -- constraints on the next startup --

    def last_port(self, node_id: int, listener: str) -> int:
        """Return the port that a node's listener had in the last run, or 0 if it is unknown."""
        listeners = self._nodes[node_id].settings.get("listeners", "") if node_id in self._nodes else ""
        match = re.search(rf"(?:^|,){listener}://[^,]*:(\d+)(?:,|$)", listeners)
        return int(match[1]) if match else 0

    def last_ports(self) -> set[int]:
        """Return the ports of all nodes' listeners in the last run."""
        listeners = ",".join(node.settings.get("listeners", "") for node in self._nodes.values())
        return {int(port) for port in re.findall(r":(\d+)(?:,|$)", listeners)}

    def controller_port(self, node_id: int) -> int:
        """Return the port at which the other nodes expect this controller, or 0 if it may use any port."""
        if not self.voters.voters:
            return 0
        ports = [endpoint.port for endpoint in self.voters.endpoints(node_id) if endpoint.name == CONTROLLER]
        return ports[0] if ports else self.last_port(node_id, CONTROLLER)

    def replaces_voter(self, node_id: int) -> bool:
        """Return whether a controller has lost its disk and still has to replace its old voter entry in the quorum."""
        if self.is_new or not self.voters.voters:
            return False
        if (voter := self.voters.voter(node_id)) is not None:
            return self._is_own(voter) and not self._is_intact(voter)
        # The node removes its old entry before it adds the new one, and the last run may have stopped in between.
        return node_id in self._nodes and is_true(self._nodes[node_id].settings.get(AUTO_JOIN))

    def check(self, ids: Collection[int], controllers: Collection[int], cluster_id: str | None) -> None:
        """Raise StorageError unless the nodes `ids` can start in this directory without damaging or losing data."""
        if self.is_new and any(
            os.path.exists(os.path.join(self.path, name)) for name in (meta_properties.FILE, METADATA_PARTITION_DIR)
        ):
            raise StorageError(f"{self._shown} has the data of a single node: choose another --data-dir")
        self._check_identities(cluster_id)
        voter_ids = [voter.node_id for voter in self.voters.voters if self._is_own(voter)] or self._static_voters()
        is_separate = min(controllers) >= CONTROLLER_ID_FIRST
        if any((node_id >= CONTROLLER_ID_FIRST) != is_separate for node_id in voter_ids):
            had = "whose brokers are its controllers" if is_separate else "with separate controllers"
            way_out = "without --controllers" if is_separate else f"with --controllers {max(voter_ids) % 100}"
            raise StorageError(f"{self._shown} has a cluster {had}, and roles cannot change: start it {way_out}")
        # A node that has never run and is not a voter was left by a failed startup, so it may be omitted.
        needed = [node_id for node_id, node in self._nodes.items() if node.end or node_id in voter_ids]
        if missing := [node_id for node_id in needed if node_id not in ids]:
            raise StorageError(
                f"{self._shown} has a cluster that includes node {_listed(missing)}: "
                "use its --brokers and --controllers"
            )
        self._check_majority(controllers)
        if has_other_data(os.path.join(self.path, STATE_FILE), is_ready_file):
            raise self._not_klamms(STATE_FILE)
        for node_id in ids:
            self._refuse_to_replace(os.path.join(f"node-{node_id}", SETTINGS_FILE), re.escape(_HEADER.encode()))
        deadline = real_time.monotonic() + _STOPPING_S
        while running := [node_id for node_id, node in self._nodes.items() if is_in_use(node.log_directory)]:
            if real_time.monotonic() > deadline:
                raise StorageError(f"{self._shown} is in use: node {_listed(running)} is running. Stop it first")
            real_time.sleep(0.05)

    def _check_identities(self, cluster_id: str | None) -> None:
        for node_id, identity in self._formatted.items():
            directory = self.log_directory(node_id)
            if identity.node_id != node_id:
                raise StorageError(f"{directory} has the data of node {identity.node_id}: restore or remove it")
            if identity.cluster_id != self.cluster_id:
                clusters = ", ".join(f"node-{other} to {each.cluster_id}" for other, each in self._formatted.items())
                raise StorageError(
                    f"the nodes in {self._shown} belong to different clusters ({clusters}): move the wrong ones away"
                )
        if None not in (cluster_id, self.cluster_id) and cluster_id != self.cluster_id:
            raise StorageError(
                f"the nodes belong to cluster {self.cluster_id}, not {cluster_id}: remove CLUSTER_ID, or choose "
                "another --data-dir"
            )

    def _check_majority(self, controllers: Collection[int]) -> None:
        if self.voters.voters and not self.is_new:
            # A controller with a new disk cannot vote, so the intact voters must be a majority.
            lost = [voter.node_id for voter in self.voters.voters if self._is_own(voter) and not self._is_intact(voter)]
            if 2 * len(lost) >= len(self.voters.voters):
                raise StorageError(
                    f"the quorum in {self._shown} cannot elect a leader: of its voters {_listed(self.voters.ids)}, "
                    f"node {_listed(lost)} has lost its data. Restore it, or choose another --data-dir"
                )
        elif any(node.end for node in self._nodes.values()):
            # Static voters can vote with an empty disk. An empty majority could elect an empty leader and erase the
            # metadata.
            empty = [node_id for node_id in controllers if node_id not in self._nodes or not self._nodes[node_id].end]
            if 2 * len(empty) > len(controllers):
                raise StorageError(
                    f"most controllers in {self._shown} have no data (node {_listed(empty)}), and would replace the "
                    "metadata of the others. Restore them, add fewer nodes at a time, or choose another --data-dir"
                )

    def _static_voters(self) -> list[int]:
        if self.voters.voters or self.is_new:
            return []
        texts = (self._nodes[node_id].settings.get("controller.quorum.voters") for node_id in self._formatted)
        voters = parse_voters(next(filter(None, texts), "").split(","))
        return list(voters or self._formatted)  # old directories have no settings files, and all nodes were voters

    def _is_intact(self, voter: Voter) -> bool:
        identity = self._formatted.get(voter.node_id)
        return identity is not None and voter.matches(ReplicaKey(voter.node_id, identity.directory_id or ZERO))

    def _is_own(self, voter: Voter) -> bool:
        """Return whether a voter is one of this directory's nodes.

        Not all voters are, because users can add other voters, such as Kafka controllers.
        """
        texts = [node.settings.get("controller.quorum.bootstrap.servers", "") for node in self._nodes.values()]
        addresses = set(",".join(texts).split(",")) - {""}
        is_listed = any(address_text(endpoint.host, endpoint.port) in addresses for endpoint in voter.endpoints)
        return is_listed or not addresses or self._is_intact(voter)

    def _refuse_to_replace(self, name: str, klamms: bytes) -> None:
        if has_other_data(os.path.join(self.path, name), lambda data: re.search(klamms, data) is not None):
            raise self._not_klamms(name)

    def _not_klamms(self, name: str) -> StorageError:
        path = os.path.join(self._shown, name)
        return StorageError(f"klamm has not written {path}, and would replace it: choose another --data-dir")

    def _in_use(self) -> StorageError:
        return StorageError(
            f"{self._shown} is in use: its cluster is already running. Stop it, or choose another --data-dir"
        )

    # -- writing --

    @contextlib.contextmanager
    def open(
        self, nodes: Mapping[int, NewNode], initial_voters: str, feature_levels: Mapping[str, int]
    ) -> Iterator[None]:
        """Lock the directory, check all nodes, and only then write their settings and format the new ones.

        The lock is held inside the block. Raises one of `runner.START_ERRORS`.
        """
        staged, state_file = StagedDisk(RealDisk()), os.path.join(self.path, STATE_FILE)
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(staged.discard)
            staged.make_directory(self.path)
            try:
                cleanup.callback(staged.lock(f"{self.path}/{LOCK}").release)
            except LockedError:
                raise self._in_use() from None
            # Without data, TLS and SASL, formatting finds every refusal. That saves importing the server.
            if self._nodes or any(_has_security(node.config) for node in nodes.values()):
                self._check_nodes(nodes, initial_voters, feature_levels)
            self._stage_formatting(staged, nodes, initial_voters, feature_levels)
            staged.commit()
            cleanup.callback(_remove, state_file)
            _remove(state_file)  # left by a killed process
            for node_id, node in nodes.items():
                _write_settings(self.settings_file(node_id), node.properties)
            _remove(os.path.join(self.path, _FORMATTING_FILE))
            yield

    def _check_nodes(
        self, nodes: Mapping[int, NewNode], initial_voters: str, feature_levels: Mapping[str, int]
    ) -> None:
        """Run each node's own checks now, because one node would already be writing while another one refuses."""
        from klamm.server.node import Node

        servers = [
            Node(config, disk=RealDisk(), feature_levels=feature_levels, initial_voters=initial_voters)
            for _, config in nodes.values()
        ]
        has_all_voters = all(map(self._is_own, self.voters.voters))
        with contextlib.ExitStack() as inspected:
            # Only recovery shows which log is the most complete, because it may truncate the longest one.
            images = [inspected.enter_context(server.inspect()) for server in servers]
            newest = max(images, key=lambda image: (image.epoch, image.offset))
            for server in servers:
                server.check(newest if has_all_voters else None)

    def _stage_formatting(
        self, staged: StagedDisk, nodes: Mapping[int, NewNode], initial_voters: str, feature_levels: Mapping[str, int]
    ) -> None:
        if self.is_new:
            cluster_id = next(iter(nodes.values())).config.cluster_id
            staged.write_atomic(f"{self.path}/{_FORMATTING_FILE}", f"{cluster_id}\n{initial_voters}".encode())
        voters = parse_initial_controllers(initial_voters) if initial_voters else None
        for node_id, (_, config) in nodes.items():
            if node_id not in self._formatted:
                format_directories(
                    config,
                    staged,
                    cluster_id=config.cluster_id,
                    is_standalone=False,
                    initial_voters=voters,
                    feature_levels=feature_levels,
                )


def is_in_use(directory: str) -> bool:
    """Return whether a running cluster or node has locked the directory."""
    path = os.path.join(directory, LOCK)
    return os.path.exists(path) and ReadOnlyDisk().is_locked(path)


def _has_security(config: BrokerConfig) -> bool:
    """Return whether a node uses TLS or SASL, on one of its own listeners or on its connections to the controllers."""
    listeners = config.listeners
    names = (*(endpoint.name for endpoint in listeners.broker), *listeners.controller_names)
    return any(config.of_listener(name).protocol != PLAINTEXT for name in names)


def _read_node(directory: str) -> _StoredNode:
    disk, data = ReadOnlyDisk(), os.path.join(directory, LOG_DIRECTORY)
    if not os.path.isdir(directory):
        raise StorageError(f"{directory} is not a directory: move it away, or choose another --data-dir")
    inner, outer = (meta_properties.read(disk, os.path.join(each, meta_properties.FILE)) for each in (data, directory))
    if inner and outer:
        log.warning("%s has a second node, of cluster %s: to use that, move %s away", directory, outer.cluster_id, data)
    log_directory = directory if outer and not inner else data
    settings = {}
    with contextlib.suppress(FileNotFoundError):
        settings = {entry.name: entry.value for entry in read_properties(os.path.join(directory, SETTINGS_FILE))}
    return _StoredNode(log_directory, inner or outer, settings, *_read_quorum(log_directory))


def _read_quorum(log_directory: str) -> tuple[tuple[int, int] | None, VoterSet]:
    """Return the (epoch, offset) of the last record in a node's metadata log, and the latest voter set."""
    disk, path = ReadOnlyDisk(), os.path.join(log_directory, METADATA_PARTITION_DIR)
    history, start, end = QuorumHistory(), 0, None
    # Use whatever can be read. The node itself repairs or reports a damaged log when it starts.
    with contextlib.suppress(FileNotFoundError, KafkaError, ProtocolError):
        for snapshot_id in find_snapshots(disk, path)[-1:]:
            snapshot = decode_snapshot(disk.read(f"{path}/{file_name(snapshot_id)}"), path)
            history.load(snapshot_id.offset - 1, snapshot.kraft_version, snapshot.voters)
            start = snapshot_id.offset
            end = (snapshot_id.epoch, start - 1) if start else None
        for batch in _batches_from(disk, path, start):
            if batch.base_offset >= start:
                end = batch.partition_leader_epoch, batch.last_offset
                history.add(quorum_records(batch) if batch.is_control else ())
    return end, history.voters


def _batches_from(disk: ReadOnlyDisk, path: str, offset: int) -> Iterator[records.Batch]:
    """Yield a log's batches, starting shortly before `offset`.

    The start is found in the offset index, to avoid reading whole segments.
    """
    from klamm.log.tools.dump.batch_walk import Unreadable, walk

    bases = sorted(int(name[:-4]) for name in os.listdir(path) if re.fullmatch(r"\d{20}\.log", name))
    for base in bases[max(sum(base <= offset for base in bases) - 1, 0) :]:
        index = b""
        with contextlib.suppress(FileNotFoundError):
            index = disk.read(f"{path}/{base:020}.index") if base < offset else b""
        entries = struct.iter_unpack(">II", index[: len(index) // 8 * 8])
        start = max((position for delta, position in entries if base + delta <= offset), default=0)
        with contextlib.closing(disk.open(f"{path}/{base:020}.log")) as file:
            for step in walk(file, start):
                if isinstance(step, Unreadable):
                    return
                yield step.batch


def _write_settings(path: str, properties: Sequence[Property]) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    lines = [f"{_HEADER}. Changes are lost at the next start.\n"]
    lines += [f"{entry.name}={escape_value(entry.value)}\n" for entry in properties]
    with (
        naming_file(path),
        open(f"{path}.tmp", "w", encoding="utf-8", opener=lambda name, flags: os.open(name, flags, 0o600)) as file,
    ):
        file.writelines(lines)
    os.replace(f"{path}.tmp", path)


def _remove(path: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.remove(path)


def _listed(ids: Collection[int]) -> str:
    return ", ".join(map(str, ids))
