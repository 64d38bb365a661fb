"""A user's tests with pyfakefs. Their order matters: the first ones begin with nothing of klamm loaded."""

import os
import sys

import pytest
from clients import use
from pyfakefs.fake_filesystem_unittest import Patcher

CODECS = ("gzip", "snappy", "lz4", "zstd")


@pytest.fixture
def on_disk(tmp_path):
    from klamm.testing import Cluster

    with Cluster(data_dir=tmp_path, secure="tls,oauth", config={"offsets.topic.num.partitions": 1}) as cluster:
        yield cluster


def test_fake_files_first(fs, klamm_cluster):
    assert klamm_cluster.nodes[1].pid != os.getpid()
    fs.create_file("/the/tests/file")
    use(klamm_cluster)
    klamm_cluster.nodes[1].restart()
    assert klamm_cluster.topics() == ["orders"] and os.path.exists("/the/tests/file")


def test_the_cluster_first(klamm_cluster, fs):
    assert klamm_cluster.nodes[1].pid == os.getpid()
    modules = set(sys.modules)
    use(klamm_cluster, codecs=CODECS)
    klamm_cluster.reset()
    assert [name for name in set(sys.modules) - modules if not name.startswith("encodings.")] == []


def test_real_files_stay_real(on_disk, tmp_path):
    with Patcher():
        use(on_disk)
        on_disk.nodes[1].restart()
        assert on_disk.topics() == ["orders"] and not os.path.exists(tmp_path / "orders-0")
    assert os.path.getsize(tmp_path / "orders-0" / f"{0:020}.log")


def test_in_this_process_only_without_files(fs):
    from klamm.testing import Cluster, ClusterError

    with Cluster(process=False) as cluster:
        assert cluster.nodes[1].pid == os.getpid()
        use(cluster)
    with pytest.raises(ClusterError, match="pyfakefs"):
        Cluster(process=False, data_dir="data").start()


def test_the_next_cluster(klamm_cluster):
    assert klamm_cluster.nodes[1].pid == os.getpid()
    use(klamm_cluster, codecs=CODECS)
