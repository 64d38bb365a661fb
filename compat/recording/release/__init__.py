"""Follows a new release of Kafka: records its corpus, shows what changed, and writes the facts into klamm."""
