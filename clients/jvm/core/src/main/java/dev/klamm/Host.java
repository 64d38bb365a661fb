package dev.klamm;

import java.util.Map;

/** What runs a cluster: a process of its own, the shared process, or a program that this JVM has attached to. */
interface Host {
    /** The cluster's addresses and client settings, as `klamm embed` prints them. */
    Map<String, Object> ready();

    /** Stops the cluster, or detaches from it. */
    void stop();
}
