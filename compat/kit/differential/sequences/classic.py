"""Generates random requests for classic groups, whose members join, sync, send heartbeats and leave."""

from __future__ import annotations

import time
from typing import Any, Final

from compat.kit.differential.sequences.groups import GroupSequence
from compat.kit.differential.sequences.sequence import Undecided
from compat.kit.differential.sequences.sides import LASTING, LONG_MS, Side
from klamm.kproto import errors
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.proxy.normalize import Json

_TIMER_S: Final = 0.3
_Owned = ConsumerProtocolSubscription.TopicPartition
_Assigned = ConsumerProtocolAssignment.TopicPartition


class ClassicMember:
    """A simulated member of a classic group. It mostly acts like a real consumer, but also sends random requests.

    `chosen_id` is the member id to join with, for groups that accept any id.
    """

    def __init__(
        self, sequence: WithClassicMembers, name: str, instance: str | None = None, chosen_id: str = ""
    ) -> None:
        self.sequence, self.name, self.instance, self.chosen_id = sequence, name, instance, chosen_id
        self.id, self.generation = chosen_id, -1
        self.protocols, self.protocol = ["range"], "range"
        self.topics = [sequence.topic]
        self.owned: dict[str, list[int]] = {}
        self.followers: list[str] = []
        """The member ids from the last JoinGroup response, which lists them only if this member is the leader."""
        self.next = self.join

    def act(self) -> None:
        """Send the request that a real consumer would send next, or sometimes a random one. May pipeline several."""
        sequence = self.sequence
        # A request that is queued behind a waiting one races with other connections. So only one client at a time may
        # pipeline requests that change the group.
        is_alone = all(len(sent) < 2 for sent in sequence.sent.values())
        for _ in sequence.burst() if is_alone else range(1):
            if any(sent.api == "LeaveGroup" for sent in sequence.sent[self.name]):
                return  # after a LeaveGroup, a timer may end the rebalance at any moment
            if any(sent.api in ("JoinGroup", "SyncGroup") for sent in sequence.sent[self.name]):
                if sequence.chance(0.3):
                    self.heartbeat()
                return
            others = {
                self.heartbeat: 1,
                self.commit: 2,
                self.leave: 1,
                self.rejoin: 1,
                self.sync: 0.5,
                self.restart: 0.5,
            }
            sequence.pick({self.next: 12} if sequence.chance(0.67) else others)()

    def _identity(self) -> dict[str, Any]:
        sequence = self.sequence
        return {
            "group_id": sequence.name,
            "member_id": self.id,
            "group_instance_id": sequence.mostly(self.instance, self.instance, self.instance, None),
            "generation_id": self.generation + sequence.mostly(0, 0, -1, 1),
        }

    def restart(self) -> None:
        self.id, self.owned = self.chosen_id, {}
        self.join()

    def rejoin(self) -> None:
        """Join again with different protocols or topics."""
        chance = self.sequence.random
        if chance.random() < 0.5:
            self.protocols = chance.choice([["range"], ["range", "sticky"], ["sticky", "range"], ["sticky"]])
        else:
            self.topics = self.sequence.subscription()
        self.join()

    def join(self) -> None:
        sequence = self.sequence
        owned = [_Owned(topic=topic, partitions=found) for topic, found in self.owned.items()]
        metadata = b"\0\1" + ConsumerProtocolSubscription(topics=self.topics, owned_partitions=owned).encode(1)
        sequence.send(
            self.name,
            "JoinGroup",
            sequence.pick({9: 3, 7: 1, 5: 1, 3: 0 if self.instance else 1}),
            self._joined,
            group_id=sequence.name,
            member_id=self.id,
            group_instance_id=self.instance,
            session_timeout_ms=LONG_MS,
            rebalance_timeout_ms=LONG_MS,
            protocol_type=sequence.pick({"consumer": 40, "connect": 1}),
            protocols=[{"name": name, "metadata": metadata} for name in self.protocols],
        )

    def _joined(self, response: Json) -> None:
        if response["error_code"] in (errors.NONE, errors.MEMBER_ID_REQUIRED):
            self.id = response["member_id"]
        if not self._has_failed(response):
            self.generation, self.protocol = response["generation_id"], response["protocol_name"]
            self.followers = [member["member_id"] for member in response["members"]]
            self.next = self.sync

    def sync(self) -> None:
        sequence, followers = self.sequence, self.followers
        partitions = range(sequence.topics.get(sequence.topic, 3))
        rows = [
            {"member_id": member_id, "assignment": _assignment(sequence.topic, partitions[index :: len(followers)])}
            for index, member_id in enumerate(followers)
        ]
        sequence.send(
            self.name,
            "SyncGroup",
            sequence.pick({5: 3, 3: 1}),
            self._synced,
            **self._identity(),
            protocol_type="consumer",
            protocol_name=sequence.mostly(self.protocol, self.protocol, "other"),
            assignments=sequence.mostly(rows, rows[1:]),
        )

    def _synced(self, response: Json) -> None:
        if not self._has_failed(response):
            self.owned, self.next = response["assignment"] or {}, self.heartbeat

    def heartbeat(self) -> None:
        self.sequence.send(self.name, "Heartbeat", 4, self._has_failed, **self._identity())

    def _has_failed(self, response: Json) -> bool:
        code = response["error_code"]
        if code in (errors.UNKNOWN_MEMBER_ID, errors.FENCED_INSTANCE_ID):
            self.id, self.owned = self.chosen_id, {}
        elif code == errors.INCONSISTENT_GROUP_PROTOCOL:
            self.protocols = ["range", "sticky"]
        if code:
            self.next = self.join
        return bool(code)

    def commit(self) -> None:
        self.sequence.commit(self.name, self.id, self.generation, self.instance)

    def leave(self, client: str | None = None) -> None:
        """Send LeaveGroup for this member, either from the member itself or from the admin connection `client`.

        An admin identifies a static member by its instance id alone.
        """
        member = {"member_id": "" if client and self.instance else self.id, "group_instance_id": self.instance}
        is_syncing = any(one.api == "SyncGroup" for sent in self.sequence.sent.values() for one in sent)
        if is_syncing and (client or not self.id):
            return  # Kafka never responds to the waiting SyncGroup of a member that another client removes
        self.sequence.send(client or self.name, "LeaveGroup", 5, group_id=self.sequence.name, members=[member])
        self.next, self.sequence.may_lack_leader = self.join, True


def _assignment(topic: str, partitions: range) -> bytes:
    rows = [_Assigned(topic=topic, partitions=list(partitions))]
    return b"\0\1" + ConsumerProtocolAssignment(assigned_partitions=rows).encode(1)


def _partitions(assignment: bytes) -> dict[str, list[int]] | None:
    if not assignment:
        return None
    rows = ConsumerProtocolAssignment.decode(assignment[2:], assignment[1]).assigned_partitions
    return {row.topic: sorted(row.partitions) for row in sorted(rows, key=lambda row: row.topic)}


class WithClassicMembers(GroupSequence):
    """The base class of random request sequences whose group has classic members.

    It decodes the members' assignment bytes, so that the two servers' responses can be compared.
    """

    may_lack_leader = True
    """Whether the group may have no leader, so that the two servers may elect different ones in the next rebalance.

    This happens after a member has left, or if the group had another type before.
    """

    def normal(self, api: str, response: Json) -> Json:
        if api == "SyncGroup" and isinstance(response, dict):
            response["assignment"] = _partitions(response["assignment"])
        if api == "DescribeGroups":
            for member in response["groups"][0]["members"]:
                member["member_assignment"] = _partitions(member["member_assignment"])
        return response

    def compare(self, step: str, left: Json, right: Json) -> Json:
        if step.endswith("JoinGroup") and isinstance(left, dict) and isinstance(right, dict):
            leaders = left["leader"], right["leader"]
            if all(leaders):
                if leaders[0] != leaders[1] and self.may_lack_leader:
                    raise Undecided("Kafka replaces a leader with the first member in a hash table")
                self.may_lack_leader = False
        return super().compare(step, left, right)

    def inspect(self) -> None:
        def described(side: Side) -> Json:
            """Send DescribeGroups. If the group is empty but still rebalancing, first wait briefly for that to end.

            Such a rebalance ends by a timer of 0 ms, unless the group is waiting for a pending member.
            """
            end = time.monotonic() + _TIMER_S
            while True:
                response = self.normal("DescribeGroups", side.call("DescribeGroups", 6, groups=[self.name]))
                (group,) = response["groups"]
                if group["members"] or group["group_state"] != "PreparingRebalance" or time.monotonic() > end:
                    return response
                time.sleep(0.01)

        self.both("DescribeGroups", described)


class ClassicSequence(WithClassicMembers):
    """Sends random requests from the members of one classic group. With some seeds, two share an instance id."""

    def begin(self) -> None:
        self.topic = next(iter(LASTING))
        self.members = [ClassicMember(self, *names) for names in self.instances("--", "---", "-ii", "-iij", "ij")]

    def move(self) -> None:
        member = self.random.choice(self.members)
        self.pick({member.act: 30, self.administer: 3, lambda: member.leave("admin"): 1})()
