"""Test harness: a group coordinator with topics, share group members, and a fake share coordinator that can stall."""

from __future__ import annotations

from typing import Any

from klamm.client.channel import response_class
from klamm.coordinators.groups.group_coordinator import GroupCoordinator
from klamm.kproto.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from klamm.kproto.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import Scheduler
from tests.coordinators.consumer.consumer_harness import ConsumerHarness
from tests.coordinators.group_harness import result

AlteredTopic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
DeletedTopic = DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic


class FakeStates:
    """Responds to all requests at once, or `hold`s them back. `code` is that of every partition."""

    def __init__(self) -> None:
        self.requests: list[Any] = []
        self.code = 0
        self.hold = False
        self._held: list[tuple[Any, Reply[Any]]] = []
        self.is_needed: list[Any] = []
        """For each request."""

    def send(self, request: Any, is_needed: Any = None) -> Reply[Any]:
        self.requests.append(request)
        self.is_needed.append(is_needed)
        reply: Reply[Any] = Reply()
        self._held.append((request, reply))
        if not self.hold:
            self.respond()
        return reply

    def respond(self) -> None:
        """To all requests that were held back."""
        held, self._held = self._held, []
        for request, reply in held:
            response = response_class(request.__schema__.key)
            topic_class = _struct_of(response, "results")
            row_class = _struct_of(topic_class, "partitions")
            topics = [
                topic_class(
                    topic_id=topic.topic_id,
                    partitions=[row_class(partition=row.partition, error_code=self.code) for row in topic.partitions],
                )
                for topic in request.topics
            ]
            reply.resolve(response(results=topics))


def _struct_of(cls: Any, name: str) -> Any:
    return next(field.struct for field in cls.__schema__.fields if field.name == name)


class ShareGroupHarness(ConsumerHarness):
    """Topics are created with `create`; the assignment interval is 0 unless a test changes it."""

    def __init__(self, *settings: Any, **topics: int) -> None:
        self.states = FakeStates()
        super().__init__(*settings, **topics)
        times = {"session.timeout.ms": 45000, "heartbeat.interval.ms": 5000, "assignment.interval.ms": 0}
        self.values.update({f"share.{name}": value for name, value in times.items()})

    def restart(self) -> None:
        self.coordinator.close()
        self.coordinator = GroupCoordinator(
            self.settings,
            Runtime(self.clock),
            self.entropy,
            lambda: 1,
            lambda: self.image,
            lambda image, group_id: self.values,
            lambda context, names: self.hidden.intersection(names),
            lambda: self.states,
        )
        self.coordinator.on_leadership(0, self.partition)

    def done(self, work: Any) -> Any:
        """The response of a request that needs the share coordinator."""
        response = Scheduler(self.clock).begin(work)
        self.advance(1)
        return result(response)

    def sharer(self, member_id: str, *topics: str, group: str = "g") -> ShareConsumer:
        return ShareConsumer(self, member_id, topics or ("t",), group)

    def described(self, group: str = "g") -> Any:
        return result(self.coordinator.describe_share_groups(self.context(77, 1), [group]))[0]

    def alter(self, group: str, topic: str, **offsets: int) -> Any:
        """`offsets`: p0=5 for partition 0."""
        rows = [
            AlteredTopic.AlterShareGroupOffsetsRequestPartition(partition_index=int(name[1:]), start_offset=offset)
            for name, offset in offsets.items()
        ]
        request = AlterShareGroupOffsetsRequest(
            group_id=group, topics=[AlteredTopic(topic_name=topic, partitions=rows)]
        )
        return self.done(self.coordinator.shares.alter_offsets(request))

    def delete_offsets(self, group: str, *topics: str) -> Any:
        request = DeleteShareGroupOffsetsRequest(
            group_id=group, topics=[DeletedTopic(topic_name=topic) for topic in topics]
        )
        return self.done(self.coordinator.shares.delete_offsets(request))

    def delete_group(self, group: str = "g") -> int:
        """As the handler does it; the error code."""
        failed: dict[str, int] = self.done(self.coordinator.shares.delete_states([group]))
        return failed.get(group) or int(result(self.coordinator.delete_groups([group]))[0].error_code)

    def initialized(self, group: str = "g") -> dict[str, list[int]]:
        names = self.image.topics.by_id
        return {names[id].name: sorted(found) for id, found in self.coordinator.shares.initialized(group).items()}


class ShareConsumer:
    """A member that keeps its epoch and partitions as a client does."""

    def __init__(self, harness: ShareGroupHarness, member_id: str, topics: tuple[str, ...], group: str) -> None:
        self.harness, self.id, self.topics, self.group = harness, member_id, topics, group
        self.epoch = 0
        self.owned: dict[str, list[int]] = {}
        self.answer: Any = None

    def send(self, epoch: int, **fields: Any) -> int:
        """One heartbeat with these fields; its error code."""
        values = {"group_id": self.group, "member_id": self.id, "member_epoch": epoch, **fields}
        context = self.harness.context(76, 1)
        self.answer = result(self.harness.coordinator.shares.heartbeat(context, ShareGroupHeartbeatRequest(**values)))
        code: int = self.answer.error_code
        if not code:
            self.epoch = self.answer.member_epoch
            if self.answer.assignment is not None:
                names = self.harness.image.topics.by_id
                self.owned = {names[t.topic_id].name: t.partitions for t in self.answer.assignment.topic_partitions}
        return code

    def ask_join(self) -> int:
        return self.send(0, subscribed_topic_names=list(self.topics))

    def join(self) -> ShareConsumer:
        assert self.ask_join() == 0, self.answer
        return self

    def beat(self, **fields: Any) -> int:
        return self.send(self.epoch, **fields)

    def leave(self) -> int:
        return self.send(-1)
