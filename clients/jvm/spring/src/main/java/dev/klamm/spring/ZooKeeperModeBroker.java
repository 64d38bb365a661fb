package dev.klamm.spring;

import dev.klamm.Controls.NodeAction;
import dev.klamm.ControlException;
import java.util.Map;
import java.util.stream.IntStream;
import org.springframework.kafka.test.core.BrokerAddress;

/**
 * Behaves like the broker that Spring for Apache Kafka 3 runs with ZooKeeper, which has other listeners and defaults
 * than the KRaft broker. klamm runs no ZooKeeper.
 */
public class ZooKeeperModeBroker extends KlammBroker {
    public static final String SPRING_EMBEDDED_ZOOKEEPER_CONNECT = "spring.embedded.zookeeper.connect";
    public static final int DEFAULT_ZK_SESSION_TIMEOUT = 18000;
    public static final int DEFAULT_ZK_CONNECTION_TIMEOUT = DEFAULT_ZK_SESSION_TIMEOUT;

    private final boolean controlledShutdown;
    private int zkPort;
    private volatile String zkConnect;

    protected ZooKeeperModeBroker(int count, boolean controlledShutdown, int partitions, String... topics) {
        super(count, partitions, topics);
        this.controlledShutdown = controlledShutdown;
    }

    @Override
    Layout newLayout() {
        Map<String, String> defaults = Map.of("num.partitions", String.valueOf(getPartitionsPerTopic()),
                "default.replication.factor", String.valueOf(count), "offsets.topic.replication.factor", "1",
                "offsets.topic.num.partitions", "5", "group.initial.rebalance.delay.ms", "0",
                "controlled.shutdown.enable", String.valueOf(controlledShutdown),
                "log.segment.delete.delay.ms", "1000", "log.initial.task.delay.ms", "100");
        return new Layout(false, kafkaPorts, defaults, brokerProperties);
    }

    @Override
    public synchronized void afterPropertiesSet() {
        super.afterPropertiesSet();
        zkConnect = LOOPBACK + ":" + zkPort;
        System.setProperty(SPRING_EMBEDDED_ZOOKEEPER_CONNECT, zkConnect); // for placeholders in old configurations
    }

    @Override
    public synchronized void destroy() {
        addressProperties().forEach(System::clearProperty);
        System.clearProperty(SPRING_EMBEDDED_ZOOKEEPER_CONNECT);
        zkConnect = null;
        super.destroy();
    }

    @Override
    public String getBrokersAsString() {
        return String.join(",", IntStream.range(0, count).mapToObj(index -> LOOPBACK + ":" + port(index)).toList());
    }

    /** As in Spring, a port of `kafkaPorts` is reported even if the setting `listeners` has another. */
    private int port(int index) {
        int[] bound = boundPorts();
        return kafkaPorts[index] != 0 || bound == null ? kafkaPorts[index] : bound[index];
    }

    public BrokerAddress[] getBrokerAddresses() {
        return IntStream.range(0, count).mapToObj(index -> new BrokerAddress(LOOPBACK, port(index)))
                .toArray(BrokerAddress[]::new);
    }

    /** As in Spring, the port is the configured one, which is 0 for a free port. */
    public BrokerAddress getBrokerAddress(int index) {
        return new BrokerAddress(LOOPBACK, firstListener(index).port());
    }

    private Listener firstListener(int index) {
        String name = layout().listeners.get(0).name();
        return layout().listenersOf(index, true).stream().filter(each -> each.name().equals(name)).findFirst()
                .orElseThrow();
    }

    /** Stops each broker whose first listener is configured with this address, such as "localhost:9092". */
    public void bounce(BrokerAddress address) {
        int[] matching = IntStream.range(0, count).filter(index -> firstListener(index).port() == address.getPort()
                && firstListener(index).host().equals(address.getHost())).toArray();
        if (matching.length == 0) {
            Warnings.print("bounce(" + address + ") stops no broker: as in Spring, it needs the configured address, "
                    + "such as " + firstListener(0).host() + ":" + firstListener(0).port());
        }
        for (int index : matching) {
            change(index, NodeAction.STOP);
        }
    }

    /** Starts a stopped broker, and does nothing if it is running. The `throws` clause is that of Spring's method. */
    public void restart(int index) throws Exception {
        change(index, NodeAction.START);
    }

    private void change(int index, NodeAction action) {
        try {
            of(this).node(brokers(of(this)).get(index).id(), action);
        } catch (ControlException error) {
            if (!error.saw().containsKey("is_running")) { // otherwise the broker already has the wanted state
                throw error;
            }
        }
    }

    public int getZkPort() {
        return zkPort;
    }

    public void setZkPort(int port) {
        warnUnless(port == 0, "zookeeperPort");
        zkPort = port;
    }

    /** Returns an address on which nothing listens, or null if the broker is not running. */
    public String getZookeeperConnectionString() {
        warnUnless(zkConnect == null, "the ZooKeeper address " + zkConnect);
        return zkConnect;
    }

    protected static void warnUnless(boolean isDefault, String subject) {
        if (!isDefault) {
            Warnings.print(subject + " has no effect: klamm runs no ZooKeeper");
        }
    }
}
