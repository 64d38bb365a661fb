"""A group's lag is null only if something is unknown, and not if there is nothing to read."""

import json

from compat.features.commands.in_process import klamm
from compat.features.commands.other_clients import join_group, leave_group
from klamm.testing import Cluster
from tests.console.running import Console


def lag_of(cluster, group):
    done = klamm("groups", "describe", group, "--json", "-b", cluster.bootstrap_servers)
    (described,) = json.loads(done.out)
    return described["lag"], described["unknown_lags"]


def test_a_group_whose_topic_is_deleted_has_no_lag():
    with Cluster(console=True, topics=["orders"]) as cluster:
        cluster.seek("billing", "orders", to=0)
        cluster.delete_topic("orders")
        assert lag_of(cluster, "billing") == (0, 0)
        assert "0 members, lag 0\n" in klamm("groups", "describe", "billing", "-b", cluster.bootstrap_servers).out
        (listed,) = Console({"console": cluster.console_url}).get("groups")["groups"]
        assert (listed["lag"], listed["unknown_lags"]) == (0, 0)


def test_a_share_group_that_lists_a_partition_without_an_offset_has_an_unknown_lag():
    """The coordinator's response is the same if it has failed to read the offset."""
    with Cluster() as cluster:
        cluster.produce("orders", "tea")
        join_group(cluster.bootstrap_servers, "share", "workers", "orders")
        leave_group(cluster.bootstrap_servers, "share", "workers")
        assert lag_of(cluster, "workers") == (None, 1)
