"""Translates the configuration of a node into the plain values that `klamm/metadata` uses."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from klamm.kproto.request import LOOPBACK
from klamm.metadata.controller.delegation_tokens import TokenSettings
from klamm.metadata.controller.elections import ElectionSettings
from klamm.metadata.controller.topics import TopicDefaults
from klamm.metadata.image.cluster import Endpoint
from klamm.metadata.node_start import MetadataSettings
from klamm.metadata.raft.events import RaftSettings
from klamm.metadata.raft.voters import Voter, VoterEndpoint
from klamm.metadata.snapshots import SnapshotSettings
from klamm.server.config.listeners import ANY_HOST, SECURITY_PROTOCOLS
from klamm.server.config.sources.client_listener import advertised_host

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.config.settings import Settings


def is_standalone(config: BrokerConfig) -> bool:
    """Return whether this node forms a single-voter quorum when its directories are not formatted yet.

    The result is false if the configuration lists voters, or lists other nodes as bootstrap servers.
    """
    if not config.is_controller or config.quorum_voters:
        return False
    # Port 0 means this node, see sources/profiles.py.
    own = {0, *(endpoint.port for endpoint in config.listeners.controller)}
    servers = [server for server in config.quorum_bootstrap_servers if server.port]
    # Controllers on different hosts usually share a port, so check the hosts too. If only one host is listed, assume
    # that it is a name for this machine.
    hosts = {server.host for server in servers} - LOOPBACK
    return len(hosts) <= 1 and all(server.port in own for server in servers)


def has_other_machines(config: BrokerConfig) -> bool:
    """Return whether the settings name another controller by a non-loopback address."""
    hosts = {address.host for voter_id, address in config.quorum_voters.items() if voter_id != config.node_id}
    if not is_standalone(config):
        hosts |= {server.host for server in config.quorum_bootstrap_servers if server.port}
    return not hosts <= LOOPBACK


def names_a_machine(config: BrokerConfig) -> bool:
    """Return whether the settings name any controller, including this one, by a non-loopback address."""
    servers = [*config.quorum_voters.values(), *(server for server in config.quorum_bootstrap_servers if server.port)]
    return not {server.host for server in servers} <= LOOPBACK


def needs_machine_name(config: BrokerConfig) -> bool:
    """Return whether a controller listener binds all interfaces and no setting gives a host to advertise for it."""
    on_all = {endpoint.name for endpoint in config.listeners.controller if endpoint.host in ANY_HOST}
    return any(e.name in on_all and e.host in ANY_HOST for e in config.listeners.advertised_controller)


def controller_endpoints(
    config: BrokerConfig, ports: Mapping[str, int] | None = None, machine: str = ""
) -> tuple[Endpoint, ...]:
    """Return the endpoints to register for the controller listeners. Listeners without a port yet are omitted.

    `ports` holds the ports that the system has chosen for port 0, by listener name. `machine` is the host to register
    for listeners that bind all interfaces, and defaults to localhost.
    """
    bound = {e.name: machine if e.host in ANY_HOST else e.host for e in config.listeners.controller}
    return tuple(
        Endpoint(e.name, advertised_host(e.host, bound[e.name]), port, SECURITY_PROTOCOLS[e.security_protocol])
        for e in config.listeners.advertised_controller
        if e.name in bound and (port := e.port or (ports or {}).get(e.name, 0))
    )


def cordoned_paths(settings: Settings, image: MetadataImage, log_dirs: Iterable[str]) -> frozenset[str]:
    """Return the effective value of `cordoned.log.dirs`, with `*` expanded to all `log_dirs`."""
    value = settings.broker(image, "cordoned.log.dirs")
    assert isinstance(value, tuple)
    return frozenset(log_dirs if value == ("*",) else value)


def metadata_settings(config: BrokerConfig) -> MetadataSettings:
    """Return the settings for `MetadataNode`."""
    listener_name = config.listeners.controller_names[0] if config.listeners.controller_names else "CONTROLLER"
    is_controller = config.is_controller
    secret_key = config.get("delegation.token.secret.key")
    return MetadataSettings(
        topic_defaults=TopicDefaults(
            num_partitions=config.int("num.partitions"),
            replication_factor=config.int("default.replication.factor"),
        ),
        static_configs={
            "min.insync.replicas": str(config.int("min.insync.replicas")),
            "unclean.leader.election.enable": str(config.bool("unclean.leader.election.enable")).lower(),
        },
        controller_endpoints=controller_endpoints(config),
        static_voters=tuple(
            Voter(voter_id, bytes(16), (VoterEndpoint(listener_name, address.host, address.port),))
            for voter_id, address in sorted(config.quorum_voters.items())
        ),
        # Port 0 means this node, see sources/profiles.py, so there is no address to contact.
        bootstrap_servers=tuple((s.host, s.port) for s in config.quorum_bootstrap_servers if s.port),
        is_broker=config.is_broker,
        replaces_cluster=config.bool("klamm.replaces.cluster"),
        skips_dead_sessions=config.bool("klamm.lenient") and not config.is_set("broker.session.timeout.ms"),
        quorum=RaftSettings(
            listener_name=listener_name,
            election_timeout_ms=config.int("controller.quorum.election.timeout.ms"),
            election_backoff_max_ms=config.int("controller.quorum.election.backoff.max.ms"),
            fetch_timeout_ms=config.int("controller.quorum.fetch.timeout.ms"),
            # A quarter of the fetch timeout, as with Kafka's defaults. If a fetch waited for the whole timeout, the
            # follower would consider its leader dead.
            fetch_max_wait_ms=min(500, max(config.int("controller.quorum.fetch.timeout.ms") // 4, 1)),
            request_timeout_ms=config.int("controller.quorum.request.timeout.ms"),
            retry_backoff_ms=config.int("controller.quorum.retry.backoff.ms"),
            fetch_max_bytes=config.int("controller.quorum.fetch.max.bytes"),
            fetch_snapshot_max_bytes=config.int("controller.quorum.fetch.snapshot.max.bytes"),
            can_become_voter=is_controller,
            auto_join=is_controller and config.bool("controller.quorum.auto.join.enable"),
            elects_early=config.bool("klamm.lenient") and not config.is_set("controller.quorum.election.timeout.ms"),
        ),
        elections=ElectionSettings(
            balance_interval_ms=config.long("leader.imbalance.check.interval.seconds") * 1000
            if config.bool("auto.leader.rebalance.enable")
            else None,
            unclean_interval_ms=config.long("unclean.leader.election.interval.ms"),
        ),
        tokens=TokenSettings(
            secret_key=None if secret_key is None else str(secret_key),
            max_lifetime_ms=config.long("delegation.token.max.lifetime.ms"),
            expiry_time_ms=config.long("delegation.token.expiry.time.ms"),
            check_interval_ms=config.long("delegation.token.expiry.check.interval.ms"),
        ),
        max_idle_interval_ms=config.int("metadata.max.idle.interval.ms"),
        session_timeout_ms=config.int("broker.session.timeout.ms"),
        metadata_dir=config.metadata_log_dir,
        segment_bytes=config.int("metadata.log.segment.bytes"),
        segment_ms=config.long("metadata.log.segment.ms"),
        snapshots=SnapshotSettings(
            record_bytes=config.long("metadata.log.max.record.bytes.between.snapshots"),
            interval_ms=config.long("metadata.log.max.snapshot.interval.ms"),
            retention_bytes=config.long("metadata.max.retention.bytes"),
            retention_ms=config.long("metadata.max.retention.ms"),
        ),
    )
