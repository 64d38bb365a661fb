"""`klamm cluster hand-over` between klamm and real Kafka."""
