"""Generates random requests for streams groups, whose members exchange tasks and learn each other's endpoints."""

from __future__ import annotations

from typing import Any, Final

from compat.kit.differential.sequences.epoch_member import EpochMember
from compat.kit.differential.sequences.groups import GroupSequence
from compat.kit.differential.sequences.sides import LONG_MS
from klamm.proxy.normalize import Json

_ROLES: Final = ("active_tasks", "standby_tasks", "warmup_tasks")
_NO_TASKS: Final[dict[str, Json]] = {role: [] for role in _ROLES}


class Thread(EpochMember):
    api = "StreamsGroupHeartbeat"
    sequence: StreamsSequence

    def joining(self) -> dict[str, Any]:
        self.assigned = self.owned = _NO_TASKS
        self.endpoint_epoch = -1
        fields = {
            "rebalance_timeout_ms": LONG_MS,
            "process_id": self.sequence.mostly(self.instance or self.name, "a", "p"),
            "user_endpoint": self._endpoint() if self.sequence.chance(0.7) else None,
            "client_tags": [],
            "topology": self.sequence.topology(),
            "endpoint_information_epoch": -1,
        }
        return {**fields, **_NO_TASKS, **(self.changed() if self.sequence.chance(0.3) else {})}

    def _endpoint(self) -> dict[str, Any]:
        return {"host": self.instance or self.name, "port": self.sequence.random.randrange(1, 3)}

    def staying(self) -> dict[str, Any]:
        if self.sequence.chance(0.75):
            self.owned = self.assigned
        return {"endpoint_information_epoch": self.endpoint_epoch, **(self.owned if self.sequence.chance(0.8) else {})}

    def changed(self) -> dict[str, Any]:
        chance = self.sequence.random
        choices: list[dict[str, Any]] = [
            {"user_endpoint": self._endpoint()},
            {"rack_id": chance.choice("xy")},
            {"rebalance_timeout_ms": LONG_MS - chance.randrange(2)},
            {"client_tags": [{"key": "zone", "value": chance.choice("xy")}]},
            {"shutdown_application": chance.random() < 0.3},
        ]
        return chance.choice(choices)

    def take(self, response: Json) -> None:
        self.endpoint_epoch = response["endpoint_information_epoch"]
        if response["active_tasks"] is not None:
            self.assigned = {role: response[role] for role in _ROLES}

    def act(self) -> None:
        for _ in self.sequence.burst():
            if self.sequence.chance(0.9):
                self.beat()
            else:
                self.sequence.commit(self.name, self.id, self.epoch, self.instance)


class StreamsSequence(GroupSequence):
    """Sends random requests from the members of one streams group.

    The topology has one stateless subtopology, and with some seeds a second one with a changelog topic.
    """

    def begin(self) -> None:
        self.topic = f"{self.name}-t"
        self.create_topic(self.topic, self.random.randrange(1, 5))
        self._parts = [_subtopology("0", self.topic)]
        if self.chance(0.6):
            source, changelog, count = f"{self.name}-u", f"{self.name}-changelog", self.random.randrange(1, 4)
            self.create_topic(source, count)
            self.create_topic(changelog, count)
            self._parts.append(_subtopology("1", source, changelog))
            self._set_standbys()
        self._threads = [Thread(self, *names) for names in self.instances("---", "-ii", "-iji", "ij")]
        if any(thread.instance for thread in self._threads):
            # With warm-up replicas, Kafka revokes a static member's tasks when it rejects a duplicate instance id.
            self.configure_group({"streams.num.warmup.replicas": 0})

    def _set_standbys(self) -> None:
        self.configure_group({"streams.num.standby.replicas": self.random.randrange(3)})

    def topology(self) -> dict[str, Any]:
        return {"epoch": self.pick({1: 20, 0: 1, 2: 1}), "subtopologies": self._parts}

    def move(self) -> None:
        thread = self.random.choice(self._threads)
        self.pick(
            {thread.act: 36, self.administer: 2, lambda: self.add_partitions(self.topic): 1, self._set_standbys: 0.5}
        )()

    def normal(self, api: str, response: Json) -> Json:
        if api == "StreamsGroupDescribe" and (topology := response["groups"][0]["topology"]):
            for part in topology["subtopologies"]:
                for topic in part["state_changelog_topics"]:
                    del topic["partitions"]  # Kafka reports this count only after any group has written another record
        return response

    def inspect(self) -> None:
        self.ask("StreamsGroupDescribe", 1, group_ids=[self.name])


def _subtopology(name: str, source: str, *changelogs: str) -> dict[str, Any]:
    rows = [{"name": topic, "partitions": 0, "replication_factor": 0, "topic_configs": []} for topic in changelogs]
    unused = ("source_topic_regex", "repartition_sink_topics", "repartition_source_topics", "copartition_groups")
    return {
        "subtopology_id": name,
        "source_topics": [source],
        "state_changelog_topics": rows,
        **{key: [] for key in unused},
    }
