"""Partition replication. Each replica on this broker either leads its partition or follows a leader on another broker.

Begin with `replicas.py`, which applies metadata changes. `partition.py` is the leader side, and `replica_fetcher.py`
the follower side.

Handlers look partitions up in `replica_index.py`. A replica is either a leading `Partition` or a `FollowedPartition`.
Followers fetch through `replica_fetcher.py`, and `fetched_partition.py` applies the responses. The rules for leaders
and followers are pure functions (`isr.py`, `following.py`). An ISR change takes effect once the controller has accepted
it (`alter_partition.py`). With acks=all, a response waits for the high watermark without a task (`pending_produce.py`).
A follower's waiting fetch wakes in the event loop iteration after an append, so that one response has the batches of
all requests that arrived together.

Before a leader appends a transaction's first batch, the coordinator must add or confirm the partition
(`transaction_verification.py`). Within one broker, neither direction needs a request. The coordinator confirms all
partitions of a Produce request at once, unless it has to wait or refuses them; then the batches are queued, and the
leader sends AddPartitionsToTxn. Local markers are written after the EndTxn response, and normally before the next
socket read, so the producer's next transaction does not wait.
"""
