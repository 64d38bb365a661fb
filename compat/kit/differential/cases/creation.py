"""Cases for automatic creation of a topic that has been deleted."""

from __future__ import annotations

from compat.kit.differential.cases import case
from compat.kit.differential.run import Run
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.metadata import MetadataRequest


@case
def looked_for_after_the_deletion(run: Run) -> None:
    """Request Metadata with auto-creation for a topic that was just deleted. Kafka first reports it as unknown."""
    for version in run.versions(MetadataRequest, low=1):
        topic = run.topic()
        run.quiet(DeleteTopicsRequest, 5, topic_names=[topic.name], timeout_ms=10000)
        run.settle()
        run.ask(MetadataRequest, version, "just deleted", topics=[{"name": topic.name}], allow_auto_topic_creation=True)
