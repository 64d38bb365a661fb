package org.springframework.kafka.test;

import dev.klamm.spring.ZooKeeperModeBroker;

/** Takes the place of the default broker of Spring for Apache Kafka 3. There is no ZooKeeper to configure. */
public class EmbeddedKafkaZKBroker extends ZooKeeperModeBroker {
    public EmbeddedKafkaZKBroker(int count) {
        this(count, false);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, String... topics) {
        this(count, controlledShutdown, 2, topics);
    }

    public EmbeddedKafkaZKBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, controlledShutdown, partitions, topics);
    }

    @Override
    public EmbeddedKafkaZKBroker kafkaPorts(int... ports) {
        super.kafkaPorts(ports);
        return this;
    }

    public EmbeddedKafkaZKBroker zkPort(int port) {
        setZkPort(port);
        return this;
    }

    public EmbeddedKafkaZKBroker zkConnectionTimeout(int ms) {
        warnUnless(ms == DEFAULT_ZK_CONNECTION_TIMEOUT, "zkConnectionTimeout");
        return this;
    }

    public EmbeddedKafkaZKBroker zkSessionTimeout(int ms) {
        warnUnless(ms == DEFAULT_ZK_SESSION_TIMEOUT, "zkSessionTimeout");
        return this;
    }
}
