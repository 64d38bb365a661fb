"""The table of all commands and console routes that read a cluster, and the list of those that do not."""

import re
from typing import NamedTuple

GROUPS = {"old": "classic", "new": "consumer", "workers": "share", "joins": "streams"}


class Reading(NamedTuple):
    """A command line, or a path of the console.

    `volatile` matches what may differ without a warning: times, and the state of the cluster, such as a leader.
    `is_about_brokers` means that each broker has a part of the result, which no other broker can supply.
    """

    line: str
    volatile: str = ""
    is_about_brokers: bool = False

    @property
    def is_route(self):
        return self.line.startswith("/")

    def stable_lines(self, output):
        return sorted(re.sub(self.volatile or "^$", "", output).splitlines())


def fields(*names):
    """Return a pattern for JSON fields whose values are scalars, or lists of scalars."""
    return rf'"({"|".join(names)})": ?(\[[^]]*]|"[^"]*"|[^,}}\n]*)'


COORDINATOR = fields("coordinator")
LEADERS = fields("leader_id", "leader_epoch", "isr", "offline")
TOPIC_STATE = fields("rate", "leader", "isr", "under_replicated")
COMMANDS = [
    Reading("consume orders --exit --json"),
    Reading("consume orders --exit --offset -2"),
    Reading("consume orders --exit --offset 1d --isolation-level read_uncommitted"),
    Reading("consume payments --exit --registry {registry}"),
    Reading("consume orders --from-beginning --idle 0.1"),
    Reading("copy orders refunds --dry-run --json"),
    Reading("topics list"),
    Reading("topics describe --json", LEADERS),
    Reading("topics delete-records orders --before end --dry-run"),
    Reading("groups list"),
    Reading("groups list --lag"),
    Reading("groups describe --json", COORDINATOR),
    *(Reading(f"groups describe {group}") for group in GROUPS),
    *(Reading(f"groups seek {group} --to end --dry-run") for group in GROUPS),
    *(Reading(f"groups seek {group} --to +1 --topic orders --dry-run") for group in GROUPS),
    Reading("schemas list --registry {registry}"),
    Reading("schemas show payments-value --registry {registry}"),
    Reading("schemas check payments-value {schema_file} --registry {registry}"),
    Reading("schemas level payments-value --registry {registry}"),
    Reading("acls list"),
    Reading("acls delete --topic orders --dry-run"),
    Reading("users list"),
    Reading("quotas list"),
    Reading("cluster status", r"(?s).*\n(?=\d+ partitions: )", is_about_brokers=True),
    Reading("kafka-topics --list --exclude-internal"),
    Reading("kafka-topics --describe --exclude-internal", r"\t(Leader|Isr|Elr|LastKnownElr): [\w,]*"),
    Reading("kafka-configs --describe --entity-type topics --entity-name orders"),
    Reading("kafka-configs --describe --entity-type brokers", is_about_brokers=True),
    Reading("kafka-configs --describe --entity-type users"),
    Reading("kafka-consumer-groups --list"),
    Reading("kafka-consumer-groups --describe --all-groups"),
    Reading("kafka-consumer-groups --describe --group old --group new"),
    Reading("kafka-consumer-groups --reset-offsets --all-groups --all-topics --to-latest --dry-run"),
    Reading("kafka-configs --describe --entity-type groups"),
    Reading("kafka-share-groups --list --state"),
    Reading("kafka-share-groups --describe --all-groups"),
    Reading("kafka-share-groups --describe --group workers"),
    Reading("kafka-share-groups --reset-offsets --group workers --all-topics --to-current --dry-run"),
    Reading("kafka-get-offsets --topic orders"),
    Reading("kafka-acls --list"),
    Reading("kafka-delegation-tokens --describe"),
    Reading("kafka-log-dirs --describe --topic-list orders", is_about_brokers=True),
    Reading("kafka-broker-api-versions", is_about_brokers=True),
    Reading("kafka-cluster cluster-id"),
    Reading("kafka-metadata-quorum describe --status", r"(HighWatermark|MaxFollowerLag):.*"),
    Reading("kafka-console-consumer --topic orders --from-beginning --timeout-ms 100"),
    Reading("kafka-console-consumer --topic orders --group old --timeout-ms 100 --command-property {no_commits}"),
]
ROUTES = [
    Reading("/api/cluster", fields("time", "active", "broker")),
    Reading("/api/topics", TOPIC_STATE),
    Reading("/api/topic?name=orders", TOPIC_STATE),
    Reading("/api/topic/settings?name=orders"),
    Reading("/api/topic/schemas?name=payments"),
    Reading("/api/records?topic=orders"),
    Reading("/api/records?topic=orders&start=time:2020-01-01T00:00Z"),
    Reading("/api/records?topic=payments"),
    Reading("/api/records/stream?topic=orders", r"event: progress\n.*\n\n"),
    Reading("/api/record?topic=orders&partition=2&offset=0"),
    Reading("/api/export?topic=orders"),
    Reading("/api/export?topic=orders&start=time:2020-01-01T00:00Z&filter=value~order"),
    Reading("/api/transactions?topic=orders&partition=2&offsets=0,3"),
    Reading("/api/groups"),
    Reading("/api/groups?topic=orders"),
    *(Reading(f"/api/group?id={group}", fields("coordinator", "lag_ms", "epoch")) for group in GROUPS),
    Reading("/api/live?watch=/api/groups"),
    Reading("/api/brokers", fields("state", "leaders", "out_of_sync", "size", "leaderless")),
    Reading("/api/broker/settings?id={broker}", is_about_brokers=True),
    Reading("/api/acls"),
    Reading("/api/registry/subjects"),
    # These three change with every request, so only their warnings can be judged.
    Reading("/api/rebalances", r"(?s).+", is_about_brokers=True),
    Reading("/api/connections", r"(?s).+", is_about_brokers=True),
    Reading("/api/observations", r"(?s).+", is_about_brokers=True),
]
CONSUMING = [
    Reading("consume orders --group reader --idle 0.1"),
    Reading("kafka-console-share-consumer --topic orders --group sharer --max-messages 10 --timeout-ms 2000"),
]
"""These come last, because they change the groups that other readings show."""
READINGS = [*COMMANDS, *ROUTES, *CONSUMING]

NOT_READING = {
    "changes the cluster": [
        "produce", "topics create", "topics alter-config", "topics add-partitions", "topics delete",
        "groups delete-offsets", "groups delete", "schemas register", "schemas delete",
        "acls create", "users create", "users update",
        "users delete", "quotas set", "quotas delete", "cluster restart", "cluster hand-over", "kafka-console-producer",
        "kafka-leader-election",
        "/api/records/encode", "/api/records/copy", "/api/topic/delete", "/api/topic/empty", "/api/topic/recreate",
        "/api/topic/partitions", "/api/group/offsets", "/api/group/forget", "/api/group/delete", "/api/acls/delete",
    ],
    "runs or tests a server": [
        "start", "explore", "testcontainers", "control", "embed", "proxy", "compat", "kafka-server-start",
        "zookeeper-server-start",
    ],
    "only tells whether the brokers are ready": ["ready", "cub", "ub"],
    "needs no cluster": ["format", "log", "kproto", "completion", "version", "kafka-storage"],
    "carries the events of another route": ["/api/polls", "/api/polls/next", "/api/polls/end"],
    "shows events as they happen, and has no result": ["/api/activity", "/api/activity/groups"],
    "adds a notice to the result of another route": ["/api/group/stuck"],
}  # fmt: skip
"""A command also stands for its subcommands."""
