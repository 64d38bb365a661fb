"""The metrics have Prometheus' format and the names that dashboards for Kafka read. They are imported only if they are
on.

Begin with `service.py`. `request_samples.py` observes a sample of the requests; all else is read at the scrape.
"""
