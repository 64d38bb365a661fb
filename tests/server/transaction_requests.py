"""Whole transactions, as clients send them. Each scenario repeats one under a `meter` and checks the responses."""

from __future__ import annotations

import asyncio
from typing import Any

from klamm.kproto import errors
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest
from klamm.kproto.records import Record, build_batch
from tests.server.hot_requests import Scenarios


class TransactionScenarios(Scenarios):
    """A round is one transaction with a record for each partition. It ends when all its markers are written."""

    async def version_2(self, partitions: int, has_offsets: bool = False) -> None:
        """Commit like the Java client, whose Produce and TxnOffsetCommit requests add their partitions."""
        await self._initialize(partitions)
        for offset in self._rounds:
            await self._write(range(partitions), 0, 12)
            if has_offsets:
                await self._commit_offset(offset, 5)
            self._epoch = (await self._end(5)).producer_epoch

    async def librdkafka(self, partitions: int, has_offsets: bool = False) -> None:
        """Commit like librdkafka, which adds the partitions itself and sends a Produce request for each."""
        await self._initialize(partitions)
        for sequence in self._rounds:
            request = AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=self._name,
                v3_and_below_producer_id=self._id,
                v3_and_below_producer_epoch=self._epoch,
                v3_and_below_topics=[AddPartitionsToTxnTopic(name=self._name, partitions=list(range(partitions)))],
            )
            (topic,) = (await self._counted(self._producer, request, 0)).results_by_topic_v3_and_below
            assert [row.partition_error_code for row in topic.results_by_partition] == [errors.NONE] * partitions
            for index in range(partitions):
                await self._write([index], sequence, 10)
            if has_offsets:
                adding = AddOffsetsToTxnRequest(**self._identity(), group_id=self._name)
                assert (await self._counted(self._producer, adding, 0)).error_code == errors.NONE
                await self._commit_offset(sequence, 3)
            await self._end(1)

    async def _initialize(self, partitions: int) -> None:
        await self._create(partitions)
        await self._coordinator()
        request = InitProducerIdRequest(transactional_id=self._name, transaction_timeout_ms=60_000)
        await self._producer.ask(FindCoordinatorRequest(key=self._name, key_type=1), 3)
        async with asyncio.timeout(30):
            while (initialized := await self._producer.ask(request, 4)).error_code:
                await asyncio.sleep(0.01)
        self._id, self._epoch = initialized.producer_id, initialized.producer_epoch

    def _identity(self) -> dict[str, Any]:
        return {"transactional_id": self._name, "producer_id": self._id, "producer_epoch": self._epoch}

    async def _write(self, indexes: Any, sequence: int, version: int) -> None:
        batch = build_batch(
            [Record(0, self._served.node.clock.time_ms(), None, bytes(100))],
            producer_id=self._id,
            producer_epoch=self._epoch,
            base_sequence=sequence,
            transactional=True,
        )
        topic = ProduceRequest.TopicProduceData
        rows = [topic.PartitionProduceData(index=index, records=batch) for index in indexes]
        request = ProduceRequest(transactional_id=self._name, acks=-1, timeout_ms=10_000)
        request.topic_data = [topic(name=self._name, partition_data=rows)]
        (response,) = (await self._counted(self._producer, request, version)).responses
        assert [row.error_code for row in response.partition_responses] == [errors.NONE] * len(rows)

    async def _commit_offset(self, offset: int, version: int) -> None:
        topic = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
        row = topic.TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=offset, committed_metadata="")
        request = TxnOffsetCommitRequest(
            **self._identity(), group_id=self._name, topics=[topic(name=self._name, partitions=[row])]
        )
        response = await self._counted(self._producer, request, version)
        assert response.topics[0].partitions[0].error_code == errors.NONE

    async def _end(self, version: int) -> Any:
        frame = self._producer.frame(EndTxnRequest(**self._identity(), committed=True), version)
        shard = self._served.node.broker.transactions.runtime.shard(self._name)
        with self._meter:
            self._producer.send(frame)
            await self._producer.responded()
            if (ending := shard.ending(self._name)) is not None:
                await ending.ended
        response = await self._producer.response()
        assert response.error_code == errors.NONE
        return response
