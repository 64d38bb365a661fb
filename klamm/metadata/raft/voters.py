"""The voter set of a KRaft quorum: static (kraft.version 0) or dynamic (KIP-853, kraft.version 1)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, cast

from klamm.kproto.formats.control_records import VotersRecord
from klamm.kproto.uuids import ZERO, uuid_text
from klamm.metadata.features import KRAFT_VERSION, SUPPORTED, VersionRange
from klamm.tuples import NamedTuple


class VoterEndpoint(NamedTuple):
    """The address of a voter's controller listener."""

    name: str
    host: str
    port: int


def endpoint_of(endpoints: Iterable[VoterEndpoint], listener_name: str) -> VoterEndpoint | None:
    """Return the endpoint with this listener name, or None."""
    return next((endpoint for endpoint in endpoints if endpoint.name == listener_name), None)


class ReplicaKey(NamedTuple):
    """A replica: its node, and the id of its log directory (zero if unknown)."""

    node_id: int
    directory_id: bytes = ZERO

    def __str__(self) -> str:
        """Format the key as Kafka's tools do."""
        directory = "<undefined>" if self.directory_id == ZERO else uuid_text(self.directory_id)
        return f"ReplicaKey(id={self.node_id}, directoryId={directory})"


class Voter(NamedTuple):
    """A member of the voter set.

    `directory_id` distinguishes this voter from a later one that has the same node id but a new disk. It is zero for a
    static voter.
    """

    node_id: int
    directory_id: bytes
    endpoints: tuple[VoterEndpoint, ...]
    kraft_versions: VersionRange = SUPPORTED[KRAFT_VERSION]

    @property
    def key(self) -> ReplicaKey:
        return ReplicaKey(self.node_id, self.directory_id)

    def matches(self, key: ReplicaKey) -> bool:
        """Return whether `key` is this voter. A static voter matches any directory id."""
        return self.node_id == key.node_id and self.directory_id in (key.directory_id, ZERO)


class VoterSet(NamedTuple):
    """All voters, in the order of their ids."""

    voters: tuple[Voter, ...]

    @classmethod
    def of(cls, voters: Iterable[Voter]) -> VoterSet:
        return cls(tuple(sorted(voters)))

    @classmethod
    def from_record(cls, record: VotersRecord) -> VoterSet:
        return cls.of(
            Voter(
                v.voter_id,
                v.voter_directory_id,
                tuple(VoterEndpoint(e.name, e.host, e.port) for e in v.endpoints),
                VersionRange(
                    v.k_raft_version_feature.min_supported_version, v.k_raft_version_feature.max_supported_version
                ),
            )
            # The struct, not the class with the same name in control_records, which LeaderChange uses.
            for v in cast(list[VotersRecord.Voter], record.voters)
        )

    def to_record(self) -> VotersRecord:
        row = VotersRecord.Voter
        voters: Any = [
            row(
                voter_id=voter.node_id,
                voter_directory_id=voter.directory_id,
                endpoints=[row.Endpoint(name=e.name, host=e.host, port=e.port) for e in voter.endpoints],
                k_raft_version_feature=row.KRaftVersionFeature(
                    min_supported_version=voter.kraft_versions.min_version,
                    max_supported_version=voter.kraft_versions.max_version,
                ),
            )
            for voter in self.voters
        ]
        return VotersRecord(version=0, voters=voters)

    def voter(self, node_id: int) -> Voter | None:
        return next((voter for voter in self.voters if voter.node_id == node_id), None)

    @property
    def ids(self) -> list[int]:
        return [voter.node_id for voter in self.voters]

    @property
    def keys_text(self) -> str:
        """The keys of all voters, for error messages."""
        return f"[{', '.join(str(voter.key) for voter in self.voters)}]"

    def is_voter(self, key: ReplicaKey) -> bool:
        """Return whether the replica is a voter."""
        voter = self.voter(key.node_id)
        return voter is not None and voter.matches(key)

    def endpoints(self, node_id: int) -> tuple[VoterEndpoint, ...]:
        """Return a voter's endpoints, which are empty if it is not in the set."""
        voter = self.voter(node_id)
        return () if voter is None else voter.endpoints

    def is_only(self, node_id: int, directory_id: bytes) -> bool:
        """Return whether the replica is the only voter."""
        return len(self.voters) == 1 and self.voters[0].matches(ReplicaKey(node_id, directory_id))

    def needs_update(self, voter: Voter) -> bool:
        """Return whether the set contains `voter` with different endpoints or versions."""
        known = self.voter(voter.node_id)
        return known is not None and known.matches(voter.key) and known != voter

    def replace(self, voter: Voter) -> VoterSet:
        """Return a set that includes `voter`, in place of any voter with the same id."""
        return VoterSet.of([*(v for v in self.voters if v.node_id != voter.node_id), voter])

    def without(self, key: ReplicaKey) -> VoterSet | None:
        """Return a voter set without the voter `key`.

        Return None if `key` is not a voter, or if it is the only voter.
        """
        voter = self.voter(key.node_id)
        if voter is None or voter.key != key or len(self.voters) == 1:
            return None
        return VoterSet.of(v for v in self.voters if v.node_id != key.node_id)
