"""A log that nothing reads loses lines, and says so, instead of freezing its process."""

import json
import os

import pytest

from klamm.launch import logs
from klamm.launch.logs import LogStream

pytestmark = pytest.mark.posix("Windows cannot wait for room in a pipe")


@pytest.mark.parametrize("length", [30, 9000])
def test_each_line_is_written_or_counted(monkeypatch, length):
    monkeypatch.setattr(logs, "_PATIENCE_S", 0.01)
    reading, writing = os.pipe()
    line, count = json.dumps({"message": "x" * length}), 1_500_000 // length
    with open(reading, "rb", buffering=0) as reader:
        with open(writing, "w") as writer:
            stream = LogStream(writer, is_json=True)
            for _ in range(count):
                stream.write(f"{line}\n")
            data = reader.read(1 << 24)
            stream.write("last\n")
        *earlier, notice, last = (data + reader.read()).decode().splitlines()
    dropped = int(json.loads(notice)["message"].rpartition(" ")[2])
    assert (earlier.count(line) + dropped, last) == (count, "last")
