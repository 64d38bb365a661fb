"""Measures a live list of 10,000 records in Chromium: `python -m compat.features.console.endurance MINUTES`."""

import sys
import tempfile

from compat.features.console.driving import drive, order, traffic
from klamm.testing import Cluster

RECORDS_PER_SECOND = 20

if __name__ == "__main__":
    with Cluster(topics={"orders": 3}, console=True, process=True) as cluster, tempfile.TemporaryDirectory() as folder:
        cluster.produce("orders", values=[order(number) for number in range(10_000)])
        with traffic(cluster.bootstrap_servers, "orders", RECORDS_PER_SECOND):
            drive("endurance.js", cluster.console_url, folder, None, sys.argv[1])
