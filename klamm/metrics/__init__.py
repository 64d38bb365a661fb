"""Prometheus metrics, under the names that common Kafka dashboards expect.

The package is imported only if metrics are enabled. Begin with `service.py`. `request_samples.py` observes a sample of
the requests; everything else is read at scrape time.
"""
