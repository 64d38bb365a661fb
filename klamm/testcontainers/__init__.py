"""The Docker endpoint of `klamm testcontainers`, which starts a klamm cluster for each Kafka container.

`cli/testcontainers.py` runs the user's command, and starts this package as a child process (`__main__.py`). The child
outlives a SIGKILL of its parent, and cleans up afterwards. With `--socket` and no command, it is the only process.

Begin with `api.py`, which serves Docker's API from the state in `inventory.py`.
It passes requests about other images on to the user's container engine
(`real_engine.py`). A `Container` (`container.py`) is a folder with files (`files.py`) and some loopback sockets
(`ports.py`). Its command and scripts are never executed: `shell/` reads them, and knows only a fixed list of programs.
The programs that start something are in `kafka.py`, `redpanda.py` and `companions.py`, and `images.py` says which
image has which. `zookeeper_clusters.py` joins the brokers of one ZooKeeper, and `host_clients.py` is
`--advertise-localhost`.

Whatever klamm cannot imitate raises `Refused`, whose message names it, or gets a warning (`unused_fields.py`).
The one exception is `skipping.py`.
"""
