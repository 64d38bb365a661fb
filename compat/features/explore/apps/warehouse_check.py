"""Exits with status 0 if the database of `warehouse.py` has exactly the orders of the seed."""

import os
import sqlite3
import sys
import tomllib
from pathlib import Path


def main() -> None:
    seed = tomllib.loads((Path(__file__).parents[1] / "seeds/orders.toml").read_text("utf-8"))
    orders = [record["value"] for record in seed["topics"][0]["records"]]
    expected = {(order["id"], order["customer"], order["cups"]) for order in orders}
    database = sqlite3.connect(Path(os.environ["KLAMM_RUN_DIR"]) / "orders.db")
    stored = set(database.execute("SELECT id, customer, cups FROM orders"))
    if stored != expected:
        sys.exit(f"missing: {sorted(expected - stored)}, unexpected: {sorted(stored - expected)}")


if __name__ == "__main__":
    main()
