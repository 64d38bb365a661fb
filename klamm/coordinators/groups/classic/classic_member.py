"""A member of a classic group."""

from __future__ import annotations

from collections.abc import Mapping
from sys import intern

from klamm.coordinators.groups.shared_values import shared
from klamm.kproto.formats.group_records import GroupMetadataValue, MemberMetadata
from klamm.kproto.messages.join_group import JoinGroupResponse
from klamm.kproto.messages.sync_group import SyncGroupResponse
from klamm.runtime.reply import Reply

Protocols = Mapping[str, bytes]
"""Protocol name -> metadata, in order of preference."""


class ClassicMember:
    """A member of a classic group.

    `protocols` holds all protocols that the member supports. After a reload from the log, it holds only the protocol
    that the group selected. Strings and numbers are interned to save memory, because there can be many members.
    """

    __slots__ = (
        "assignment",
        "client_host",
        "client_id",
        "group_instance_id",
        "is_new",
        "join_reply",
        "member_id",
        "protocol_type",
        "protocols",
        "rebalance_timeout_ms",
        "session_timeout_ms",
        "sync_reply",
    )

    def __init__(
        self,
        member_id: str,
        group_instance_id: str | None,
        client_id: str,
        client_host: str,
        rebalance_timeout_ms: int,
        session_timeout_ms: int,
        protocol_type: str,
        protocols: Protocols,
        assignment: bytes = b"",
    ) -> None:
        self.member_id = member_id
        self.group_instance_id = group_instance_id
        self.client_id = intern(client_id)
        self.client_host = intern(client_host)
        self.rebalance_timeout_ms: int = shared(rebalance_timeout_ms)
        self.session_timeout_ms: int = shared(session_timeout_ms)
        self.protocol_type = intern(protocol_type)
        self.protocols = protocols
        self.assignment = assignment
        self.is_new = False
        """Whether the member has yet to complete its first join.

        While this is true, the join timeout for new members applies instead of the session timeout.
        """
        self.join_reply: Reply[JoinGroupResponse] | None = None
        self.sync_reply: Reply[SyncGroupResponse] | None = None

    @property
    def is_static(self) -> bool:
        return self.group_instance_id is not None

    @property
    def is_alive_without_heartbeat(self) -> bool:
        """Whether the member is waiting for a JoinGroup or SyncGroup response, and so cannot send heartbeats.

        The session of such a member must not expire. This is False for new members, which have a separate timeout.
        """
        return not self.is_new and (self.join_reply is not None or self.sync_reply is not None)

    def has_protocols(self, protocols: Protocols) -> bool:
        """Return whether `protocols` equals the member's protocols, including their order."""
        return list(self.protocols.items()) == list(protocols.items())

    def metadata(self, protocol: str | None) -> bytes:
        return b"" if protocol is None else self.protocols.get(protocol, b"")

    def is_stored_as(self, saved: MemberMetadata, group: GroupMetadataValue) -> bool:
        """Return whether `saved`, a member in the record `group`, equals this member, apart from its assignment."""
        return (
            self.group_instance_id == saved.group_instance_id
            and self.client_id == saved.client_id
            and self.client_host == saved.client_host
            and self.rebalance_timeout_ms == _rebalance_timeout_ms(saved)
            and self.session_timeout_ms == saved.session_timeout
            and self.protocol_type == group.protocol_type
            and self.protocols.get(group.protocol or "") == saved.subscription
        )

    def respond_to_sync(
        self, code: int, assignment: bytes = b"", protocol_type: str | None = None, protocol_name: str | None = None
    ) -> None:
        """Complete the pending SyncGroup, if there is one."""
        reply, self.sync_reply = self.sync_reply, None
        if reply is None:
            return
        reply.resolve(
            SyncGroupResponse(
                error_code=code, assignment=assignment, protocol_type=protocol_type, protocol_name=protocol_name
            )
        )


def stored_member(saved: MemberMetadata, group: GroupMetadataValue) -> ClassicMember:
    """Build a member from its entry in the record `group`."""
    return ClassicMember(
        saved.member_id,
        saved.group_instance_id,
        saved.client_id,
        saved.client_host,
        _rebalance_timeout_ms(saved),
        saved.session_timeout,
        group.protocol_type,
        {group.protocol or "": saved.subscription},
        saved.assignment,
    )


def _rebalance_timeout_ms(saved: MemberMetadata) -> int:
    """Return a stored member's rebalance timeout. Record version 0 has none, so its session timeout is used."""
    return saved.session_timeout if saved.rebalance_timeout == -1 else saved.rebalance_timeout
