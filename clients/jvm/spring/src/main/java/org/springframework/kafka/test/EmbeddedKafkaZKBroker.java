package org.springframework.kafka.test;

import dev.klamm.spring.KlammBroker;

/** Takes the place of the default broker of Spring for Apache Kafka 3. There is no ZooKeeper to configure. */
public class EmbeddedKafkaZKBroker extends KlammBroker {
    public EmbeddedKafkaZKBroker(int count) {
        this(count, false);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, partitions, topics);
    }

    @Override
    public EmbeddedKafkaZKBroker kafkaPorts(int... ports) {
        super.kafkaPorts(ports);
        return this;
    }

    public EmbeddedKafkaZKBroker zkPort(int port) {
        return this;
    }

    public EmbeddedKafkaZKBroker zkConnectionTimeout(int ms) {
        return this;
    }

    public EmbeddedKafkaZKBroker zkSessionTimeout(int ms) {
        return this;
    }
}
