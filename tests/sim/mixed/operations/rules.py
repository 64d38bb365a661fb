"""Adds fault rules, and calls the controls that only report."""

from tests.sim.checks.history import Violation
from tests.sim.mixed.operations.table import operation

_CLIENT_RULES = (
    {"do": "lose_response", "api": "Produce"},
    {"do": "lose_response", "api": ["EndTxn", "TxnOffsetCommit", "OffsetCommit"]},
    {"do": "lose_request", "api": "*Heartbeat"},
    {"do": "error", "api": "Produce", "error": "NOT_LEADER_OR_FOLLOWER"},
    {"do": "delay", "api": "Produce", "ms": 300},
    {"do": "hold", "api": ["Fetch", "EndTxn"]},
)


@operation("fault", "clear")
async def inject_fault(worker, _):
    if len(worker.world.cluster.brokers) > 1 and worker.chance(0.4):
        rule = {"do": "hold", "follower": worker.draw.choice(("*", worker.any_broker()))}
    else:
        rule = {**worker.draw.choice(_CLIENT_RULES), "times": 3, "client_id": "w?"}
    worker.note("adds the rule", rule)
    added = await worker.control("fault", **rule)
    await worker.client.rest(700)
    await worker.control("clear", id=added["id"])


@operation("note", "report", weight=0.3)
async def report(worker, _):
    text = f"note {worker.world.new_number()}"
    await worker.control("note", text=text)
    result = await worker.control("report")
    if not any(text in entry["text"] for entry in result["timeline"]):
        raise Violation(f"the report lacks {text}")


@operation("events", "requests", weight=0.3)
async def list_activity(worker, _):
    await worker.control("events")
    await worker.control("requests", api="DeleteRecords", complete=False)
