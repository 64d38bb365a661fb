"""Lets members of all kinds of groups join, change their subscriptions and settings, commit, leave and die.

Members of the classic and the consumer protocol share a group, so that it is also upgraded and downgraded.
"""

from contextlib import suppress

from klamm.kproto.formats.consumer_protocol import ConsumerProtocolSubscription
from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.clients.consumer import decode_assignment, encode_assignment
from tests.sim.mixed.model.cluster import Refused
from tests.sim.mixed.operations.offsets import GROUP_ERRORS, commit, delete
from tests.sim.mixed.operations.table import operation, partitions
from tests.sim.mixed.worker import OFFSETS, request

_REFUSALS = (*GROUP_ERRORS, "INCONSISTENT_GROUP_PROTOCOL", "UNRELEASED_INSTANCE_ID", "FENCED_INSTANCE_ID")
_REMOVAL_ERRORS = ("UNKNOWN_MEMBER_ID", "GROUP_ID_NOT_FOUND")
_NO_MEMBERS = ("no member", "does not exist")
_STATIC_LEAVE = -2
_REBALANCE_TIMEOUTS_MS = (60_000, 90_000)
_ASSIGNOR_LISTS = (["range"], ["range"], ["range", "roundrobin"], ["roundrobin", "range"], ["roundrobin"])
_DESCRIBED_BY = {
    "consumers": "ConsumerGroupDescribe",
    "streams": "StreamsGroupDescribe",
    "shares": "ShareGroupDescribe",
}


class Member:
    """One membership. A member that the group has refused never returns."""

    group = ""

    def __init__(self, worker):
        self.member_id = f"m{worker.world.new_number()}"
        self.instance_id = worker.draw.choice((None, None, None, "static"))
        self.epoch = 0
        self.owned = set()
        """The partitions or tasks that no other member may have."""
        self.was_missing = False
        """Whether a description of the group has lacked this member after it had joined."""
        self.client = None
        """The client that sends its requests, if that is not the worker of each operation."""
        self.began = worker.model.tick()
        self.joined_ms = self.confirmed_ms = worker.model.time_ms
        """When the first heartbeat was sent, and the last one that has succeeded."""
        self.configure(worker)

    def configure(self, worker):
        """Choose the subscription, and the settings that a member can change."""
        draw = worker.draw
        self.topics = draw.sample([*worker.world.choices.topics, "absent"], draw.randint(1, 2))
        self.rebalance_timeout_ms = draw.choice(_REBALANCE_TIMEOUTS_MS)
        self.assignor = draw.choice((None, "uniform", "range"))
        self.rack = draw.choice((None, "east", "west"))

    def may_be_removed(self, worker):
        """Return whether anything explains why the group no longer has this member."""
        now_ms = worker.model.time_ms
        return (
            not self.epoch
            or self.instance_id is not None  # another member may have taken its place
            or now_ms - self.confirmed_ms >= worker.world.choices.session_ms
            or now_ms - self.joined_ms >= min(_REBALANCE_TIMEOUTS_MS)
            or worker.model.may_have_changed(("members", self.group), since=self.began)
        )

    async def ask(self, worker, api, version=None, *, expected=(), **fields):
        message = request(api, version, group_id=self.group, member_id=self.member_id, **fields)
        return await (self.client or worker).ask_coordinator(
            OFFSETS, self.group, message, is_read=True, refusals=_REFUSALS, expected=expected
        )

    async def step(self, worker):
        owners = worker.world.owners
        sent = worker.model.tick()
        was_missing = self.was_missing
        sent_ms = worker.model.time_ms
        try:
            assigned = await self.heartbeat(worker)
        except Refused as refusal:
            if any(error in str(refusal) for error in _REMOVAL_ERRORS) and not self.may_be_removed(worker):
                raise Violation(f"member {self.member_id} was removed without a cause: {refusal}") from None
            raise
        self.confirmed_ms = sent_ms
        worker.note(self.group, self.member_id, self.topics, "epoch", self.epoch, "owns", sorted(assigned))
        if was_missing:
            raise Violation(f"group {self.group} was described without its member {self.member_id}")
        owners.confirmed(self.member_id, sorted(self.owned), sent)
        for key in self.owned - assigned:
            owners.released(self.member_id, key)
        for key in assigned - self.owned:
            owners.assigned(self.member_id, key, worker.model.tick())
        self.owned = assigned

    async def leave(self, worker):
        await self.ask(worker, self.api, member_epoch=-1)
        worker.world.left_members.add(self.member_id)


class ConsumerMember(Member):
    group = "consumers"
    api = "ConsumerGroupHeartbeat"

    async def heartbeat(self, worker):
        ids = sorted({topic_id for topic_id, _ in self.owned})
        owned = [
            {"topic_id": each, "partitions": sorted(index for topic_id, index in self.owned if topic_id == each)}
            for each in ids
        ]
        has_pattern = len(self.topics) > 1
        response = await self.ask(
            worker,
            self.api,
            member_epoch=self.epoch,
            rebalance_timeout_ms=self.rebalance_timeout_ms,
            server_assignor=self.assignor,
            rack_id=self.rack,
            subscribed_topic_names=self.topics[:1],
            subscribed_topic_regex=f"{self.topics[1]}.*" if has_pattern else "",
            topic_partitions=owned,
            instance_id=self.instance_id,
        )
        self.epoch = response.member_epoch
        return {(row.topic_id, index) for row in response.assignment.topic_partitions for index in row.partitions}

    async def leave(self, worker):
        if self.instance_id is None:
            await super().leave(worker)
        else:
            await self.ask(worker, self.api, member_epoch=_STATIC_LEAVE, instance_id=self.instance_id)


class StreamsMember(Member):
    group = "streams"
    api = "StreamsGroupHeartbeat"

    async def heartbeat(self, worker):
        subtopology = {
            "subtopology_id": "0",
            "source_topics": worker.world.choices.topics[:1],
            "source_topic_regex": [],
            "state_changelog_topics": [],
            "repartition_sink_topics": [],
            "repartition_source_topics": [],
            "copartition_groups": [],
        }
        tasks = [{"subtopology_id": "0", "partitions": sorted(index for _, index in self.owned)}]
        response = await self.ask(
            worker,
            self.api,
            member_epoch=self.epoch,
            endpoint_information_epoch=0,
            rebalance_timeout_ms=self.rebalance_timeout_ms,
            rack_id=self.rack,
            topology=None if self.epoch else {"epoch": 0, "subtopologies": [subtopology]},
            active_tasks=tasks if self.owned else [],
            standby_tasks=[],
            warmup_tasks=[],
            process_id=self.member_id,
            client_tags=[{"key": "topics", "value": str(self.topics)}],
            expected=["INVALID_REQUEST"],
        )
        if response.error_code:  # the topic was created again with fewer partitions
            raise Refused(response.error_message)
        self.epoch = response.member_epoch
        if response.active_tasks is None:
            return self.owned
        return {("task", index) for row in response.active_tasks for index in row.partitions}


class ShareMember(Member):
    group = "shares"
    api = "ShareGroupHeartbeat"

    async def heartbeat(self, worker):
        response = await self.ask(
            worker, self.api, member_epoch=self.epoch, subscribed_topic_names=self.topics, rack_id=self.rack
        )
        self.epoch = response.member_epoch
        return set()


class ClassicMember(Member):
    group = "consumers"

    def __init__(self, worker):
        super().__init__(worker)
        self.member_id = ""

    def configure(self, worker):
        super().configure(worker)
        self.assignors = worker.draw.choice(_ASSIGNOR_LISTS)
        self.session_timeout_ms = worker.world.choices.session_ms + worker.draw.choice((0, 500))
        self.rebalance_timeout_ms = worker.draw.choice((300, 1000))
        self.must_rejoin = True

    def may_be_removed(self, worker):
        return True  # it joins again only at random times, so it can miss any rebalance

    async def ask(self, worker, api, version=None, **options):
        if api != "LeaveGroup":
            options["group_instance_id"] = self.instance_id
        return await super().ask(worker, api, version, **options)

    async def heartbeat(self, worker):
        if self.epoch and not self.must_rejoin:
            response = await self.ask(worker, "Heartbeat", generation_id=self.epoch, expected=["REBALANCE_IN_PROGRESS"])
            if not response.error_code:
                return self.owned
        self.owned = set()
        self.epoch = 0
        self.must_rejoin = False
        known = partitions(worker.world)
        joined = await self._join(worker)
        members = [row.member_id for row in joined.members]
        assignments = [
            {"member_id": member, "assignment": encode_assignment([each[:2] for each in known[n :: len(members)]])}
            for n, member in enumerate(members)
        ]
        synced = await self.ask(worker, "SyncGroup", 3, generation_id=joined.generation_id, assignments=assignments)
        self.epoch = joined.generation_id
        # An assignment names its topics, so it is ambiguous for those that were created again.
        assigned = [each for each in known if each[:2] in decode_assignment(synced.assignment)]
        return {(each.topic_id, each.index) for each in assigned if not worker.world.was_recreated(each.topic)}

    async def _join(self, worker):
        metadata = b"\x00\x00" + ConsumerProtocolSubscription(topics=self.topics).encode(0)
        while True:
            response = await self.ask(
                worker,
                "JoinGroup",
                session_timeout_ms=self.session_timeout_ms,
                rebalance_timeout_ms=self.rebalance_timeout_ms,
                protocol_type="consumer",
                protocols=[{"name": name, "metadata": metadata} for name in self.assignors],
                expected=["MEMBER_ID_REQUIRED"],
            )
            self.member_id = response.member_id
            if not response.error_code:
                return response

    async def leave(self, worker):
        await self.ask(worker, "LeaveGroup", members=[{"member_id": self.member_id}])
        worker.world.left_members.add(self.member_id)


KINDS = {"consumer": ConsumerMember, "classic": ClassicMember, "streams": StreamsMember, "share": ShareMember}


def idle_members(world):
    slots = [(kind, number) for kind in world.choices.member_kinds for number in range(3)]
    return [slot for slot in slots if slot not in world.busy]


@operation(
    "ConsumerGroupHeartbeat",
    "StreamsGroupHeartbeat",
    "ShareGroupHeartbeat",
    "JoinGroup",
    "SyncGroup",
    "Heartbeat",
    "LeaveGroup",
    on=idle_members,
    weight=12,
)
async def continue_member(worker, slot):
    world = worker.world
    with world.using(slot):
        if slot not in world.sessions or worker.chance(0.01):
            world.sessions[slot] = _new_member(worker, slot[0])
        member = world.sessions[slot]
        try:
            await _act(worker, slot, member)
        except Refused:
            world.sessions.pop(slot, None)
            raise
        except RetriableFailure:
            if not member.epoch:  # a delayed copy of its request would make it join a second time
                world.sessions.pop(slot, None)
            raise


def _new_member(worker, kind):
    member = KINDS[kind](worker)
    # A classic member cannot share the client's connection, because its JoinGroup would block the others' requests.
    if kind != "classic" and "security" in worker.world.choices.families and worker.chance(0.3):
        member.client = worker.draw.choice(list(worker.world.restricted.values()))
    return member


async def _act(worker, slot, member):
    world = worker.world
    if member.epoch and worker.chance(0.08):
        del world.sessions[slot]
        await member.leave(worker)
        worker.note(member.group, member.member_id, "has left")
        return
    if worker.chance(0.25):
        member.configure(worker)
    await member.step(worker)
    if member.group != "shares" and worker.chance(0.2) and (targets := partitions(world)):
        identity = {"member_id": member.member_id, "generation_id_or_member_epoch": member.epoch}
        await commit(worker, member.group, worker.draw.choice(targets), **identity)
    if isinstance(member, ClassicMember) and worker.chance(0.2):
        await _delete_offset_in_use(worker, member)


async def _delete_offset_in_use(worker, member):
    """Check that an offset can be deleted only if its subscriber's generation has ended."""
    targets = [each for each in partitions(worker.world) if each.topic in member.topics]
    if not targets:
        return
    partition = worker.draw.choice(targets)
    try:
        await delete(worker, member.group, partition)
    except Refused:
        return
    response = await member.ask(worker, "Heartbeat", generation_id=member.epoch, expected=["REBALANCE_IN_PROGRESS"])
    if not response.error_code:
        raise Violation(f"the offset of {partition} was deleted, although {member.member_id} subscribes to it")


async def _expel(worker, group):
    with worker.model.writing({("members", group): None}):
        await worker.control("expel", group=group, refusals=_NO_MEMBERS)


def owning_kinds(world):
    kinds = [kind for kind in world.choices.member_kinds if kind in ("consumer", "streams")]
    return kinds if world.is_calm else []


@operation("expel", on=owning_kinds)
async def take_over_group(worker, kind):
    """Check that a new member gets everything once the others are gone."""
    member = KINDS[kind](worker)
    member.topics = worker.world.choices.topics[:1]
    with suppress(Refused):
        await _expel(worker, member.group)
    for _ in range(3):
        await member.step(worker)
        await worker.client.rest()
    if len(member.owned) != sum(each.topic in member.topics for each in partitions(worker.world)):
        raise RetriableFailure(f"the only member of group {member.group} owns only {member.owned}")


def member_groups(world):
    return world.choices.groups if OFFSETS in world.image.topics.by_name else []


@operation(*_DESCRIBED_BY.values(), on=member_groups, is_read=True, weight=3)
async def describe_group(worker, group):
    world = worker.world
    left = set(world.left_members)
    members = [each for each in world.sessions.values() if isinstance(each, Member) and each.group == group]
    epochs = {member: member.epoch for member in members if member.epoch and not isinstance(member, ClassicMember)}
    message = request(_DESCRIBED_BY[group], group_ids=[group], include_authorized_operations=False)
    response = await worker.ask_coordinator(OFFSETS, group, message, is_read=True, expected=["GROUP_ID_NOT_FOUND"])
    described = {row.member_id: row for row in response.groups[0].members}
    if returned := left & described.keys():
        raise Violation(f"member {min(returned)} is back in group {group}, which it has left")
    for member, epoch in epochs.items():
        row = described.get(member.member_id)
        if row is None:
            member.was_missing = True  # it may have timed out; its next heartbeat shows that
        elif _STATIC_LEAVE < row.member_epoch < epoch:
            raise Violation(f"the epoch of {member.member_id} goes back from {epoch} to {row.member_epoch}")
    if group == "consumers":
        rows = [row for member in described.values() for row in member.assignment.topic_partitions]
        assigned = [(row.topic_id, index) for row in rows for index in row.partitions]
        if len(set(assigned)) < len(assigned):
            raise Violation(f"a partition has two owners in the description of group {group}")


@operation("expel", "rebalance", on=member_groups, weight=0.5)
async def disturb_group(worker, group):
    if worker.chance(0.5):
        await _expel(worker, group)
    else:  # the members send their heartbeats at random, so the group may never be stable
        await worker.control("rebalance", group=group, timeout=1, refusals=[*_NO_MEMBERS, "timed out"])
