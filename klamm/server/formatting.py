"""Formats a node's log directories without starting the node. Commands and test clusters use this."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from klamm.kproto.uuids import uuid_bytes
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.dirs.meta_properties import FILE as META_PROPERTIES
from klamm.log.disk.staged_disk import StagedDisk
from klamm.metadata.raft.voters import Voter, VoterEndpoint, VoterSet
from klamm.metadata.scram_arguments import credential_of
from klamm.metadata.storage_format import FormatOptions, Storage, open_storage
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import Entropy, SystemEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.runtime import Runtime
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.system.addresses import parse_address
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.log.disk.disk import Disk
    from klamm.server.config.broker_config import BrokerConfig


class Formatted(NamedTuple):
    """The result of formatting. `failures` has the path and error of each directory that could not be formatted."""

    storage: Storage
    failures: list[tuple[str, str]]


def format_directories(
    config: BrokerConfig,
    disk: Disk,
    *,
    cluster_id: str | None = None,
    is_standalone: bool = True,
    initial_voters: VoterSet | None = None,
    feature_levels: Mapping[str, int] | None = None,
    entropy: Entropy | None = None,
    more_records: tuple[Message, ...] = (),
) -> Formatted:
    """Format the node's log directories and unlock them again. Formatted directories do not change.

    If `disk` is a `StagedDisk`, the caller commits it. Raises LogDirError, StorageError, InvalidMetaProperties,
    OSError.
    """
    io, entropy = InlineIo(), entropy or SystemEntropy()
    users = _scram_users(config, entropy)
    staged = disk if isinstance(disk, StagedDisk) else StagedDisk(disk)
    log_dirs = LogDirs(
        config.log_dirs,
        disk=staged,
        runtime=Runtime(StoppedClock()),
        entropy=entropy,
        writer=io,
        flusher=io,
        metadata_path=config.metadata_log_dir,
    )
    options = FormatOptions(
        config.node_id,
        cluster_id,
        is_standalone=is_standalone and not config.quorum_voters,
        has_static_voters=bool(config.quorum_voters),
        feature_levels=feature_levels or {},
        metadata_dir=config.metadata_log_dir,
        initial_voters=initial_voters or VoterSet(()),
        more_records=(*users, *more_records),
    )
    try:
        storage = open_storage(log_dirs, options)
        if staged is not disk:
            staged.commit()
    except BaseException:
        staged.discard()
        raise
    finally:
        log_dirs.release()
    failures = [(d.path, d.reason) for d in log_dirs.directories if d.failure is not None]
    return Formatted(storage, failures)


def with_first_state(
    options: FormatOptions,
    config: BrokerConfig,
    disk: Disk,
    entropy: Entropy,
    feature_levels: Mapping[str, int],
    initial_voters: str,
) -> FormatOptions:
    """Add a new node's feature levels, voters and SCRAM users to `options`, unless a directory is already formatted.

    The SCRAM users from the settings are created only here, so that a restart does not bring back a deleted user or an
    old password. Raises ValueError or OSError.
    """
    if any(disk.exists(f"{path}/{META_PROPERTIES}") for path in (*config.log_dirs, config.metadata_log_dir)):
        return options
    return options._replace(
        feature_levels=feature_levels,
        initial_voters=parse_initial_controllers(initial_voters) if initial_voters else VoterSet(()),
        more_records=_scram_users(config, entropy),
    )


def _scram_users(config: BrokerConfig, entropy: Entropy) -> tuple[Message, ...]:
    return tuple(credential_of(*user, password, entropy.uuid()) for user, password in config.scram_users.items())


def parse_initial_controllers(text: str, listener_name: str = CONTROLLER) -> VoterSet:
    """Parse comma-separated `id@host:port:directory-id` entries, the format of kafka-storage. Raises ValueError."""
    voters = VoterSet.of(_initial_controller(entry.strip(), listener_name) for entry in text.split(","))
    if len(set(voters.ids)) != len(voters.ids):
        raise ValueError(f"the ids of initial controllers must be unique: {voters.ids}")
    return voters


def _initial_controller(entry: str, listener_name: str) -> Voter:
    node_id, _, rest = entry.partition("@")
    host_port, _, directory_id = rest.rpartition(":")
    address = parse_address(host_port)
    if not node_id.isdecimal() or address is None:
        raise ValueError(f"invalid initial controller {entry!r}, expected id@host:port:directory-id")
    return Voter(int(node_id), uuid_bytes(directory_id), (VoterEndpoint(listener_name, address.host, address.port),))
