"""The requests on consumers' hot path. Each scenario repeats one under a `meter` and checks its response."""

from __future__ import annotations

import asyncio
from contextlib import AbstractContextManager
from itertools import count
from typing import Any

from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message
from tests.coordinators.group_harness import subscription
from tests.served_node import ServedNode
from tests.server.read_events import Peer

_numbers = count()


class Scenarios:
    """The scenarios. Each uses its own topic and group, and the first rounds warm the caches."""

    def __init__(self, served: ServedNode, meter: AbstractContextManager[None], rounds: int = 3) -> None:
        self._served, self._meter, self._rounds = served, meter, range(rounds)
        self._name = f"name-{next(_numbers):04}"
        self._producer = Peer(served)

    async def _counted(self, peer: Peer, request: Message, version: int) -> Any:
        frame = peer.frame(request, version)
        with self._meter:
            peer.send(frame)
            await peer.responded()
        return await peer.response()

    async def _create(self, partitions: int) -> None:
        await self._served.create(self._name, partitions)
        self._topic_id = self._served.node.broker.metadata.image.topics.by_name[self._name].topic_id

    # Fetch

    def _produce(self, partitions: int) -> ProduceRequest:
        batch = build_batch([Record(0, self._served.node.clock.time_ms(), None, bytes(100))])
        topic = ProduceRequest.TopicProduceData
        rows = [topic.PartitionProduceData(index=index, records=batch) for index in range(partitions)]
        return ProduceRequest(acks=-1, timeout_ms=10_000, topic_data=[topic(name=self._name, partition_data=rows)])

    def _fetch(self, partitions: int, offset: int, wait_ms: int = 0, **session: int) -> FetchRequest:
        rows = [
            FetchRequest.FetchTopic.FetchPartition(
                partition=index, current_leader_epoch=0, fetch_offset=offset, partition_max_bytes=1 << 20
            )
            for index in range(partitions)
        ]
        topics = [FetchRequest.FetchTopic(topic=self._name, topic_id=self._topic_id, partitions=rows)]
        return FetchRequest(max_wait_ms=wait_ms, min_bytes=1, max_bytes=50 << 20, topics=topics, **session)

    async def fetch(self, version: int, partitions: int = 1, isolation_level: int = 0) -> None:
        """Fetch without a session, with a new batch in each partition."""
        await self._create(partitions)
        peer = Peer(self._served)
        for offset in self._rounds:
            await self._producer.ask(self._produce(partitions), 9)
            request = self._fetch(partitions, offset)
            request.isolation_level = isolation_level
            assert _with_records(await self._counted(peer, request, version)) == partitions

    async def session_fetch(self, version: int, partitions: int = 1) -> None:
        """Fetch in a session, with a new batch in the first partition and the others idle."""
        await self._create(partitions)
        peer = Peer(self._served)
        session_id = (await peer.ask(self._fetch(partitions, 0, session_epoch=0), version)).session_id
        for offset in self._rounds:
            await self._producer.ask(self._produce(1), 9)
            request = self._fetch(1, offset, session_id=session_id, session_epoch=offset + 1)
            assert _with_records(await self._counted(peer, request, version)) == 1

    async def long_poll(self, version: int, partitions: int = 1, has_session: bool = False) -> None:
        """Send a fetch that waits, then wake it by producing to the first partition."""
        await self._create(partitions)
        peer = Peer(self._served)
        session_id = has_session and (await peer.ask(self._fetch(partitions, 0, session_epoch=0), version)).session_id
        for offset in self._rounds:
            if has_session:
                request = self._fetch(1, offset, 30_000, session_id=session_id, session_epoch=offset + 1)
            else:
                request = self._fetch(partitions, 0, 30_000)
                request.topics[0].partitions[0].fetch_offset = offset
            fetch, produce = peer.frame(request, version), self._producer.frame(self._produce(1), 9)
            with self._meter:
                peer.send(fetch)
                assert not peer.has_response
                self._producer.send(produce)
                await peer.responded()
            await self._producer.response()
            assert _with_records(await peer.response()) == 1

    # Classic groups

    async def _coordinator(self) -> None:
        """Wait until groups are served."""
        request, runtime = FindCoordinatorRequest(key=self._name), self._served.node.broker.groups.runtime

        def is_served() -> bool:
            return runtime.read(self._name, lambda shard: True, lambda code: False)

        async with asyncio.timeout(30):
            while (await self._producer.ask(request, 3)).error_code or not is_served():
                await asyncio.sleep(0.01)

    def _join(self, member_id: str, mark: int) -> JoinGroupRequest:
        protocol = JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=subscription(self._name, f"{mark}"))
        return JoinGroupRequest(
            group_id=self._name,
            session_timeout_ms=60_000,
            rebalance_timeout_ms=60_000,
            member_id=member_id,
            protocol_type="consumer",
            protocols=[protocol],
        )

    def _sync(self, joined: Any) -> SyncGroupRequest:
        row = SyncGroupRequest.SyncGroupRequestAssignment
        return SyncGroupRequest(
            group_id=self._name,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            protocol_type="consumer",
            protocol_name="range",
            assignments=[row(member_id=member.member_id, assignment=bytes(40)) for member in joined.members],
        )

    async def _member(self, peer: Peer) -> Any:
        """Create a stable group with one member, and return its JoinGroup response."""
        await self._coordinator()
        joined = await peer.ask(self._join("", 0), 3)
        assert (await peer.ask(self._sync(joined), 3)).error_code == errors.NONE
        return joined

    async def heartbeat(self, version: int) -> None:
        joined = await self._member(peer := Peer(self._served))
        request = HeartbeatRequest(group_id=self._name, generation_id=joined.generation_id, member_id=joined.member_id)
        for _ in self._rounds:
            assert (await self._counted(peer, request, version)).error_code == errors.NONE

    async def commit(self, version: int, partitions: int = 1) -> None:
        await self._create(partitions)
        joined = await self._member(peer := Peer(self._served))
        topic = OffsetCommitRequest.OffsetCommitRequestTopic
        for offset in self._rounds:
            rows = [
                topic.OffsetCommitRequestPartition(partition_index=i, committed_offset=offset, committed_metadata="")
                for i in range(partitions)
            ]
            request = OffsetCommitRequest(
                group_id=self._name,
                generation_id_or_member_epoch=joined.generation_id,
                member_id=joined.member_id,
                topics=[topic(name=self._name, topic_id=self._topic_id, partitions=rows)],
            )
            response = await self._counted(peer, request, version)
            assert [row.error_code for row in response.topics[0].partitions] == [errors.NONE] * partitions

    async def rebalance(self, join_version: int, sync_version: int, members: int) -> None:
        """Let all members change their subscription.

        Each round is metered twice: all JoinGroups, then all SyncGroups.
        """
        peers = [Peer(self._served) for _ in range(members)]
        ids = [(await self._member(peers[0])).member_id]
        ids += [(await peer.ask(self._join("", 0), 4)).member_id for peer in peers[1:]]
        for mark in self._rounds:
            joined = await self._all(peers, [self._join(member_id, mark + 1) for member_id in ids], join_version)
            synced = await self._all(peers, [self._sync(each) for each in joined], sync_version)
            assert [each.assignment for each in synced] == [bytes(40)] * members

    async def _all(self, peers: list[Peer], requests: list[Any], version: int) -> list[Any]:
        """Send each peer's request, the first peer's last."""
        frames = [(peer, peer.frame(request, version)) for peer, request in zip(peers, requests, strict=True)]
        with self._meter:
            for peer, frame in reversed(frames):
                peer.send(frame)
            for peer in peers:
                await peer.responded()
        return [await peer.response() for peer in peers]

    # Consumer groups

    async def consumer_heartbeat(self, version: int, partitions: int = 1) -> None:
        """Send a heartbeat that changes nothing. It comes early, so it is not held."""
        await self._create(partitions)
        await self._coordinator()
        peer = Peer(self._served)
        request = ConsumerGroupHeartbeatRequest(
            group_id=self._name,
            member_id="m" * 22,
            member_epoch=0,
            rebalance_timeout_ms=60_000,
            subscribed_topic_names=[self._name],
            topic_partitions=[],
        )
        epoch = (await peer.ask(request, version)).member_epoch
        request = ConsumerGroupHeartbeatRequest(group_id=self._name, member_id="m" * 22, member_epoch=epoch)
        for _ in self._rounds:
            response = await self._counted(peer, request, version)
            assert (response.error_code, response.member_epoch, response.assignment) == (errors.NONE, epoch, None)


def _with_records(response: Any) -> int:
    """Return the number of partitions that have records in a Fetch response."""
    return sum(bool(row.records) for topic in response.responses for row in topic.partitions)
