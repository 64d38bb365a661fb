"""Facts about consumer groups, recorded with Kafka's own classes."""
