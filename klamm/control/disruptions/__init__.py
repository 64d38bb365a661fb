"""The controls that disturb a cluster: fault rules, failed nodes, rebalances, expired logins and skipped time.

Begin with `groups.py`, which has both sides of a small control.

If a cluster has controls or several brokers, the controlling process owns the fault rules and their counts
(`fault_ledger.py`), and a broker in a child process asks it about each matching request (`broker_rules.py`). The rules'
owner records each hit, and runs the control of a `run` rule while the request waits (`rule_controls.py`). A rule can
also select the Schema Registry's requests (`registry/faults.py`) or followers' fetches. Follower rules apply on the
leader, which ends the waiting fetches when such a rule arrives.
"""
