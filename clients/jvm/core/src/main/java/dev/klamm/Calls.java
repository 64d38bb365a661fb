package dev.klamm;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * The calls that have made a builder, oldest first, to find a value that a later call has replaced by mistake.
 *
 * <p>Builders are immutable, so a test can use one, change a value, and use the copy. A value is therefore only lost if
 * no builder that has it was ever used.
 */
record Calls(List<Call> all) {
    static final Calls NONE = new Calls(List.of());

    /** The copies of a builder share their calls. */
    record Call(String name, Object value, AtomicBoolean isUsed) {
    }

    /** The indexes of a call whose value is lost, and of the next call with its name. */
    record Loss(String name, int lost, int replacing, boolean isSameValue) {
    }

    Calls plus(String name, Object value) {
        List<Call> longer = new ArrayList<>(all);
        longer.add(new Call(name, value, new AtomicBoolean()));
        return new Calls(longer);
    }

    /** Notes that the builder is used, and returns its lost values. Each is returned only once. */
    List<Loss> use() {
        Map<String, Integer> latest = new HashMap<>();
        List<Loss> losses = new ArrayList<>();
        for (int i = 0; i < all.size(); i++) {
            Call call = all.get(i);
            Integer earlier = latest.put(call.name, i);
            if (earlier != null && !all.get(earlier).isUsed.getAndSet(true)) {
                losses.add(new Loss(call.name, earlier, i, Objects.equals(all.get(earlier).value, call.value)));
            }
        }
        latest.values().forEach(index -> all.get(index).isUsed.set(true));
        return losses;
    }

    /** Uses the builder, and warns of lost values. {@code advice} has the right form for each name to warn of. */
    void warnOfLosses(String builder, Map<String, String> advice) {
        use().stream().filter(loss -> !loss.isSameValue && advice.containsKey(loss.name)).map(Loss::name).distinct()
                .forEach(name -> Warnings.warn(
                        builder + ": a second " + name + " has replaced the first; " + advice.get(name)));
    }
}
