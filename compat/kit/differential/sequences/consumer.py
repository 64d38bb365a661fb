"""Generates random requests for KIP-848 consumer groups. Classic members join too, so groups change their type."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.sequences.classic import ClassicMember, WithClassicMembers
from compat.kit.differential.sequences.epoch_member import EpochMember
from compat.kit.differential.sequences.sides import LASTING, LONG_MS
from klamm.proxy.normalize import Json


class Consumer(EpochMember):
    api = "ConsumerGroupHeartbeat"
    sequence: ConsumerSequence

    def joining(self) -> dict[str, Any]:
        self.assigned: list[Json] = []
        self.owned: list[Json] = []
        sequence = self.sequence
        return {
            "rebalance_timeout_ms": LONG_MS,
            "subscribed_topic_names": sequence.subscription() if sequence.chance(0.3) else [sequence.topic],
            "server_assignor": sequence.assignor(),
            "topic_partitions": [],
        }

    def staying(self) -> dict[str, Any]:
        if self.sequence.chance(0.75):
            self.owned = self.assigned
        return {"topic_partitions": self.owned if self.sequence.chance(0.8) else None}

    def changed(self) -> dict[str, Any]:
        sequence = self.sequence
        choices: list[dict[str, Any]] = [
            {"subscribed_topic_names": sequence.subscription()},
            {"subscribed_topic_names": sequence.subscription(), "rebalance_timeout_ms": LONG_MS - 1},
            {"server_assignor": sequence.assignor()},
            {"rack_id": sequence.random.choice("xy")},
        ]
        return sequence.random.choice(choices)

    def take(self, response: Json) -> None:
        if response["assignment"] is not None:
            self.assigned = response["assignment"]["topic_partitions"]

    def act(self) -> None:
        sequence = self.sequence
        for _ in sequence.burst():
            match sequence.pick({"beat": 8, "commit": 1.5, "fetch": 0.5}):
                case "beat":
                    self.beat()
                case "commit":
                    sequence.commit(self.name, self.id, self.epoch, self.instance)
                case _:
                    sequence.fetch_offsets(self.name, self.id, self.epoch + sequence.mostly(0, -1, 1))


class ConsumerSequence(WithClassicMembers):
    """Random requests to a KIP-848 consumer group, set up so that both servers compute the same assignments.

    Assignments depend on the hash order of topic ids and member ids, so that order must be the same on both servers:

    - A sequence uses either one growing topic, or the two topics in `LASTING`, whose ids hash in a known order.
    - Members choose their own ids. Static classic members cannot, so in a group that has any, all members are static
      and use the range assignor.
    """

    def begin(self) -> None:
        self.topic = f"{self.name}-t"
        if self.chance(0.4):
            self.topic = next(iter(LASTING))
        else:
            self.create_topic(self.topic, self.random.randrange(1, 6))
        self._is_static, self._is_empty = self.chance(0.2), False
        self._assignor = "range" if self._is_static or self.chance(0.7) else "uniform"
        instances = self.instances("iji") if self._is_static else self.instances("---", "-ii")
        self._consumers = [Consumer(self, *names) for names in instances]
        self._classics: list[ClassicMember] = []
        if self._is_static:
            self._classics = [ClassicMember(self, "x", "j"), ClassicMember(self, "y", "k")]
        elif self.chance(0.6):
            self._classics = [ClassicMember(self, name, chosen_id=name) for name in "xy"]
            del self._consumers[self.random.randrange(1, 4) :]
        if self.chance(0.2):
            # This delays every assignment after the first, until `move` resets the interval.
            self.configure_group({"consumer.assignment.interval.ms": 15000})

    def assignor(self) -> str | None:
        """Return the assignor for a member to request: either this sequence's only assignor, or None for no preference.

        Members never request different assignors, because a tie makes Kafka bump the epoch on every heartbeat.
        """
        return self._assignor if self._is_static or self.chance(0.25) else None

    def subscription(self) -> list[str]:
        if self.topic in LASTING:
            return self.random.sample(list(LASTING), self.pick({1: 1, 2: 2}))
        return super().subscription()

    def move(self) -> None:
        members: list[Consumer | ClassicMember] = [*self._consumers]
        # Avoid a JoinGroup with an unknown member id: Kafka then drops an empty group without writing a record.
        members += (member for member in self._classics if not (self._is_empty and member.id))
        match self.pick({"member": 36, "tool": 2, "grow": self.topic in self.topics, "interval": 0.3}):
            case "member":
                self.random.choice(members).act()
            case "tool":
                self.administer()
            case "grow":
                self.add_partitions(self.topic)
            case _:
                self.configure_group({"consumer.assignment.interval.ms": 0})

    def inspect(self) -> None:
        (group,) = self.ask("ConsumerGroupDescribe", 1, group_ids=[self.name])["groups"]
        self._is_empty = group["group_state"] == "Empty"
        if group["error_code"]:
            super().inspect()
        else:
            self.may_lack_leader = True
