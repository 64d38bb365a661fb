"""A fake node process for the supervisor's tests. Its `habit`, such as die, never or deaf, says how it differs.

It reports ready immediately, prints the commands that it receives, and exits when its pipe is closed. With `timed` it
also prints their times, because lines from different nodes are not read in the order in which they were written.
With `late` it reports its registration, and is ready once the file `go` exists. With `leaves` it is handed over,
and fails once that file exists.
"""

import json
import os
import sys
import time


def main():
    plan = json.loads(sys.stdin.readline())["plan"]
    habit, node_id = plan["overrides"]["habit"], plan["node_id"]
    print("begins", file=sys.stderr, flush=True)
    marker = f"{plan['cluster_dir']}/{node_id}.once"
    if habit == "die" or (habit == "once" and os.path.exists(marker)):
        return 3
    if habit == "once":
        open(marker, "x").close()
    if habit == "late":
        print(json.dumps({"event": "registered"}), flush=True)
        while not os.path.exists(f"{plan['cluster_dir']}/go"):
            time.sleep(0.005)
    if habit != "never":
        serving = {"node_id": node_id, "pid": os.getpid(), "address": f"h:{node_id}", "roles": plan["roles"]}
        print(json.dumps({"event": "serving", "serving": {**serving, "cluster_id": "c", "urls": {}}}), flush=True)
    if habit == "leaves":
        print(json.dumps({"event": "handed-over"}), flush=True)
        while not os.path.exists(f"{plan['cluster_dir']}/go"):
            time.sleep(0.005)
        return 1
    for line in sys.stdin:
        command = line.strip()
        if command == "stop" or habit in ("timed", "late"):
            print(f"got {command}{f' {time.monotonic()}' if habit == 'timed' else ''}", file=sys.stderr, flush=True)
        if command == "leave" and habit == "dies-leaving":
            return 4
        if command == "leave" and habit == "never-leaves":
            continue
        if command == "leave":
            print(json.dumps({"event": "left"}), flush=True)
        elif habit != "deaf":
            break
    return 0


if __name__ == "__main__":
    sys.exit(main())
