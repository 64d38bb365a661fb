"""Tests that use unmodified clients and tools, against klamm or real Kafka. Begin with README.md."""
