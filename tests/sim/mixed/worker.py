"""A client that runs one operation at a time: it routes requests, calls controls and classifies their errors.

Kafka allows stale reads from a node that has not yet learned of a change. So that the model need not allow them, a
worker compares each node with the newest metadata, and treats the response of a stale node as a retriable failure.
"""

import random

from compat.harness.fitting import fit
from klamm.control import errors as statuses
from klamm.control.dispatch import run_control
from klamm.control.errors import ControlError, Warned
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError
from klamm.kproto.message_summary import TopicNames, errors_in
from klamm.metadata.image.image import EMPTY
from tests.sim.checks.history import Violation
from tests.sim.clients.client import Client, RetriableFailure
from tests.sim.machines.cluster import BROKER_PORT
from tests.sim.mixed.model.cluster import Refused
from tests.sim.mixed.model.partition import Partition

TIMEOUT_MS = 1500
OFFSETS, TRANSACTIONS, SHARE_STATE = "__consumer_offsets", "__transaction_state", "__share_group_state"
UNKNOWN_TOPIC = ("UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_ID")
DENIALS = tuple(f"{kind}_AUTHORIZATION_FAILED" for kind in ("TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID"))
_CONTROL_S = 4
_CALM_CONTROL_S = 30


def request(api, version=None, **fields):
    """Build a request from plain data, by default in the newest version. Returns it with its API and version."""
    message = message_class(f"{api}Request")
    if version is None:
        version = APIS[message.__schema__.key].high
    return api, fit(message, version, **fields), version


def _is_retriable(name):
    if name == "CORRUPT_MESSAGE":
        return False
    return errors.info(getattr(errors, name)).retriable or name in ("BROKER_NOT_AVAILABLE", "OPERATION_NOT_ATTEMPTED")


class Worker:
    def __init__(self, world, name, login=None, port=BROKER_PORT, refusals=()):
        """`refusals` has the errors that any request of this client may get."""
        self.world = world
        self.name = name
        self.draw = random.Random(f"{world.seed} {name}")
        self.client = Client(world.cluster, world.history, name, login)
        self._port = port
        self._refusals = refusals

    @property
    def model(self):
        model = self.world.model
        model.time_ms = self.world.cluster.time_ms
        return model

    def chance(self, probability):
        return self.draw.random() < probability

    def note(self, *what):
        self.world.cluster.note(self.name, *what)

    def any_broker(self):
        brokers = self.world.cluster.brokers
        serving = [machine for machine in brokers if machine.is_serving]
        return self.draw.choice(serving or brokers).node_id

    async def ask(self, node_id, message, *, refusals=(), expected=(), transient=()):
        """Send the result of `request`, and return the response, which may have the errors in `expected`.

        Raises Refused for the errors in `refusals`, RetriableFailure for those that are retriable or in `transient`,
        and otherwise Violation.
        """
        api, body, version = message
        machine = self.world.cluster.machines[node_id]
        with self.world.coverage.operation(api):
            try:
                response = await self.client.ask((machine.name, self._port + machine.port_shift), body, version)
            except KafkaError as error:
                raise RetriableFailure(f"{api} to n{node_id}: {error}") from None
            for name, _, explanation in errors_in(response, TopicNames()):
                text = f"{api} to n{node_id}: {name} {explanation or ''}"
                if name in expected:
                    continue
                if name in refusals or name in self._refusals:
                    raise Refused(text)
                if name in transient or _is_retriable(name):
                    raise RetriableFailure(text)
                raise Violation(f"unexpected error: {text}")
        return response

    async def ask_any(self, message, **options):
        return await self.ask(self.any_broker(), message, **options)

    async def read_metadata(self, message, **options):
        """Ask a broker that has the newest metadata."""
        node_id = self.any_broker()
        is_current = self.world.is_current(node_id)
        response = await self.ask(node_id, message, **options)
        if not is_current:
            raise RetriableFailure(f"n{node_id} had old metadata")
        return response

    def leader(self, partition):
        """Return a partition's leader, sometimes from old metadata."""
        image = self.world.image
        if self.chance(0.2):
            image = self.world.image_of(self.any_broker())
        state = image.topics.partition(partition.topic_id, partition.index)
        if state is None or not state.has_leader:
            raise RetriableFailure(f"{partition} has no leader")
        return state.leader

    async def ask_leader(self, partition, message, *, is_read=False, **options):
        """Ask a partition's leader. A write counts even if that leader has been replaced."""
        world = self.world
        node_id = self.leader(partition)
        before = world.image_of(node_id).topics.partition(partition.topic_id, partition.index)

        def is_current():
            now = world.state(partition)
            return before and now and now.leader == node_id and now.leader_epoch == before.leader_epoch

        try:
            response = await self.ask(node_id, message, **options)
        except Refused as refusal:
            if is_read and not is_current():  # like Kafka's, a replaced coordinator refuses from its old state
                raise RetriableFailure(f"n{node_id} was not the current leader of {partition}: {refusal}") from None
            raise
        if before is None or world.state(partition) is None:
            raise RetriableFailure(f"n{node_id} may have meant another incarnation of {partition}")
        # Like Kafka, a broker omits the groups and transactions in a failed directory from its listings.
        is_offline = message[0] in ("ListGroups", "ListTransactions") and world.cluster.machines[node_id].is_disk_failed
        if is_read and (is_offline or not is_current()):
            raise RetriableFailure(f"n{node_id} was not the current leader of {partition}")
        return response

    async def ask_coordinator(self, topic, key, message, **options):
        """Ask the coordinator of a group or transactional id. `topic` is its internal topic."""
        if topic not in self.world.image.topics.by_name or self.chance(0.05):
            key_type = 0 if topic == OFFSETS else 1
            await self.ask_any(request("FindCoordinator", key_type=key_type, coordinator_keys=[key]))
        found = self.world.image.topics.by_name[topic]
        partition = Partition(topic, partition_for(key, len(found.partitions)), found.topic_id)
        return await self.ask_leader(partition, message, **options)

    async def control(self, name, /, *, refusals=(), **arguments):
        """Run a control. `refusals` has the phrases of the error messages that the other operations can explain."""
        world = self.world
        arguments = {"timeout": _CALM_CONTROL_S if world.is_calm else _CONTROL_S, **arguments}
        with world.coverage.operation(name):
            try:
                result = await run_control(world.controlled, name, arguments)
            except ControlError as error:
                if any(phrase in error.message for phrase in refusals):
                    raise Refused(f"{name}: {error.message}") from None
                if error.status == statuses.BAD_ARGUMENT:
                    raise Violation(f"unexpected error: {name}: {error.message}") from None
                raise RetriableFailure(f"{name}: {error.message}") from None
        return result.result if isinstance(result, Warned) else result

    async def control_on(self, partition, name, /, **arguments):
        """Run a control that names a partition's topic. Fails if a broker may have meant another incarnation."""
        world = self.world
        images = [world.image_of(machine.node_id) for machine in world.cluster.brokers]
        is_known = all(image is EMPTY or partition.topic_id in image.topics.by_id for image in images)
        result = await self.control(name, topic=partition.topic, **arguments)
        if not is_known or world.state(partition) is None:
            raise RetriableFailure(f"{name} may have meant another incarnation of {partition}")
        return result
