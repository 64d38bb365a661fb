"""The table format that klamm's commands share with its versions of Kafka's and rpk's tools."""

from __future__ import annotations

from klamm.system.humanize import table_lines

ROWS = [("TOPIC", "N", "STATUS"), ("payments", 3, "OK"), ("t", 12, "")]


def test_columns_fit_their_cells() -> None:
    assert table_lines(ROWS) == ["TOPIC     N   STATUS", "payments  3   OK", "t         12"]


def test_the_last_column_of_kafkas_tools_is_padded_but_does_not_grow() -> None:
    assert table_lines(ROWS, (6, 4, 3), " ") == ["TOPIC    N    STATUS", "payments 3    OK ", "t        12      "]
