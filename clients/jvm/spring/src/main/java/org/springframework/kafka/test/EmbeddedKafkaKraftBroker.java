package org.springframework.kafka.test;

import dev.klamm.spring.KlammBroker;

/** Takes the place of Spring's class of this name. */
public class EmbeddedKafkaKraftBroker extends KlammBroker {
    public EmbeddedKafkaKraftBroker(int count, int partitions, String... topics) {
        super(count, partitions, topics);
    }

    @Override
    public EmbeddedKafkaKraftBroker kafkaPorts(int... ports) {
        super.kafkaPorts(ports);
        return this;
    }

    /** Uses the host name of Kafka's test kit, which tests compare. */
    @Override
    public String getBrokersAsString() {
        return super.getBrokersAsString().replace(LOOPBACK + ":", "localhost:");
    }
}
