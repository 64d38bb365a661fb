"""What a whole pytest run does with findings and observations."""

import re
import subprocess
import sys

PROJECT = """
import pytest
from confluent_kafka import Producer

def send(cluster, topic):
    with Producer(cluster.client_config | {"linger.ms": 0}) as producer:
        producer.produce(topic, "tea")

def mistype(cluster):
    cluster.produce("orders", {"status": "paid"})
    cluster.expect("ordres", [], during="1ms")

def test_mistyped(klamm_session_cluster):
    mistype(klamm_session_cluster)

@pytest.mark.klamm(allow=["mistyped-topic"])
def test_allowed_on_a_shared_cluster(klamm_session_cluster):
    mistype(klamm_session_cluster)

def test_mistyped_again(klamm_session_cluster):
    mistype(klamm_session_cluster)

@pytest.mark.klamm(allow=["mistyped"])
def test_unknown_kind(klamm_session_cluster):
    pass

def test_allowed_in_the_project(klamm_session_cluster):
    assert not klamm_session_cluster.records("orders", where={"value": {"stauts": "paid"}}, count=0)

def test_late_record(klamm_session_cluster):
    klamm_session_cluster.expect("invoices", [], during="1ms")
    send(klamm_session_cluster, "invoices")

def test_only_its_own_records_count(klamm_session_cluster):
    send(klamm_session_cluster, "invoices")
    klamm_session_cluster.expect("invoices", [{"value": "tea"}])

@pytest.mark.parametrize("again", range(2))
def test_a_producer_for_each_message(klamm_cluster, again):
    for _ in range(12):
        send(klamm_cluster, "orders")
"""


def test_allow_and_the_summary(tmp_path):
    (tmp_path / "test_it.py").write_text(PROJECT)
    (tmp_path / "pytest.ini").write_text("[pytest]\nklamm_allow = filter\n")
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False).stdout
    failed = set(re.findall(r"^(?:FAILED|ERROR) test_it.py::test_(\w+)", output, re.M))
    assert failed == {"mistyped", "mistyped_again", "unknown_kind", "late_record"}, output
    assert "FAILED test_it.py::test_late_record" in output
    (summary,) = re.findall(r"klamm's observations =+\n(.*?)\n=", output, re.S)
    assert re.fullmatch(r"- .*producer.*test_a_producer_for_each_message\[0\]\)", summary), summary
