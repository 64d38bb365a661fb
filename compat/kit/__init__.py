"""The compatibility kit: `klamm compat run` runs protocol test cases and client test suites on two brokers.

It reports how the tested broker differs from the reference, which is usually Apache Kafka. Start reading at
`command.py`. `differential/` has the test cases and compares their responses.
"""
