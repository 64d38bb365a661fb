"""A group type's modules are not imported until its first request or record."""

import subprocess
import sys

from klamm.coordinators.groups.group_records import GROUP_RECORD_TYPES
from klamm.kproto.formats import group_records, share_group_records, streams_group_records

CLASSIC_GROUP = """
import sys
from klamm.runtime.steps import run_to_completion
from tests.coordinators.group_harness import GroupHarness

harness = GroupHarness()
harness.stable(harness.member())
run_to_completion(harness.coordinator.delete_share_states(["g"]))
harness.restart()
print(*sys.modules)
"""


def test_classic_groups_import_no_other_type():
    modules = subprocess.run([sys.executable, "-c", CLASSIC_GROUP], capture_output=True, text=True, check=True).stdout
    others = (
        "groups.consumer",
        "groups.share.",
        "groups.share_groups",
        "groups.streams",
        "assignors",
        "_group_records",
        "_group_heartbeat",
    )
    assert [name for name in modules.split() if any(other in name for other in others)] == []


def test_all_record_types_are_read():
    keys = [
        value
        for module in (group_records, share_group_records, streams_group_records)
        for name, value in vars(module).items()
        if name.endswith("Key")
    ]
    assert {key.__schema__.key: key for key in keys} == {number: key for number, (key, _) in GROUP_RECORD_TYPES.items()}
    assert all(value.__schema__.key == number for number, (_, value) in GROUP_RECORD_TYPES.items())
