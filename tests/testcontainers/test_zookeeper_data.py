"""No attempt to join the brokers of a ZooKeeper may lose what a folder has stored."""

import shutil

import pytest

from klamm.log.disk.disk import RealDisk
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.stores import Stores
from klamm.testcontainers.zookeeper_admission import admit, settle
from klamm.testcontainers.zookeeper_data import BrokerData, choose_store, controller_directory, read_log
from klamm.testing import Cluster

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")


def run_alone(folder, topic):
    with Cluster(data_dir=str(folder), topics=[f"{topic}:1"]):
        pass


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    folder = tmp_path_factory.mktemp("original")
    run_alone(folder, "orders")
    return folder


@pytest.fixture
def data(original, tmp_path):
    shutil.copytree(original, tmp_path / "broker")
    (meta,) = (tmp_path / "broker").rglob("meta.properties")
    return BrokerData(meta.parent, [meta.parent])


@pytest.fixture
def stores(tmp_path):
    return Stores(tmp_path, "controllers")


def files(data):
    found = [each for folder in data.log_dirs for each in folder.rglob("*") if each.is_file() and each.name != ".lock"]
    return {each: each.read_bytes() for each in found}


def join(data, store, node_id=None):
    own = data.properties
    admit(data, node_id or own.node_id, own.cluster_id, read_log(controller_directory(store)))


def assert_refused(data, store, reason, node_id=None):
    before = files(data)
    with pytest.raises(Refused, match=reason):
        join(data, store, node_id)
    assert files(data) == before


def test_a_folder_of_another_id_or_in_use_is_not_changed(data, stores):
    store = choose_store(stores, [data])
    assert_refused(data, store, "broker.id is 11", node_id=11)
    lock = RealDisk().lock(str(data.path / ".lock"))
    assert_refused(data, store, "in use")
    lock.release()


def test_an_interrupted_admission_is_undone(data, stores):
    before = files(data)
    join(data, choose_store(stores, [data]))
    assert read_log(data.path).image is None
    (data.path / "recovery-point-offset-checkpoint").write_text("0\n0\n")
    settle(data)
    assert files(data) == before


def test_a_store_that_lacks_a_brokers_changes_is_not_used(data, stores, tmp_path):
    stale = choose_store(stores, [data])
    run_alone(tmp_path / "broker", "later")
    assert_refused(data, stale, "changes that they lack")
    rebuilt = choose_store(stores, [data])
    assert {"orders", "later"} <= read_log(controller_directory(rebuilt)).image.topics.by_name.keys()
    join(data, rebuilt)


def test_partitions_in_any_log_directory_count(data, stores, tmp_path):
    (second := tmp_path / "second").mkdir()
    for partition in data.path.glob("[!_]*-0"):
        partition.rename(second / partition.name)
    assert not data.has_partitions
    assert_refused(data._replace(log_dirs=[data.path, second]), choose_store(stores, []), "another cluster's data")
