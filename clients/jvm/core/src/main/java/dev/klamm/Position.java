package dev.klamm;

import java.time.Instant;

/** A place in a partition, for {@link Controls#seek}. */
public final class Position {
    public static final Position EARLIEST = new Position("earliest");
    public static final Position LATEST = new Position("latest");

    final Object argument;

    private Position(Object argument) {
        this.argument = argument;
    }

    /** Returns the position of an offset, which may lie outside the log. */
    public static Position offset(long offset) {
        return new Position(offset);
    }

    /** Returns the position of the first record whose timestamp is not before a time. */
    public static Position time(Instant time) {
        return new Position(time.toString());
    }
}
