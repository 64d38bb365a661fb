"""klamm's versions of Kafka's command line tools beside Kafka's own, on the same broker."""
