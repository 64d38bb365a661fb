"""Kafka's own tools move replicas between the log directories of brokers, in `test_log_dirs.py`."""
