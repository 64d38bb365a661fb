package dev.klamm;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/** Finds the objects that an object refers to. */
final class Reachable {
    private Reachable() {
    }

    /** Returns the roots, and the objects that are at most {@code depth} references away from them. */
    static List<Object> from(List<?> roots, int depth) {
        Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        List<Object> all = new ArrayList<>();
        List<?> level = roots;
        for (int i = 0; !level.isEmpty(); i++) {
            List<Object> next = new ArrayList<>();
            for (Object each : level) {
                if (each != null && seen.add(each)) {
                    all.add(each);
                    next.addAll(i < depth ? parts(each) : List.of());
                }
            }
            level = next;
        }
        return all;
    }

    static boolean isOfJdk(Class<?> type) {
        return type.getClassLoader() == null || type.getClassLoader() == ClassLoader.getPlatformClassLoader();
    }

    private static Collection<?> parts(Object whole) {
        if (whole instanceof Collection<?> items) {
            return items;
        } else if (whole instanceof Map<?, ?> map) {
            return map.values();
        } else if (whole instanceof Object[] items) {
            return Arrays.asList(items);
        } else if (whole instanceof Optional<?> optional) {
            return optional.stream().toList();
        }
        List<Object> values = new ArrayList<>();
        for (Class<?> type = whole.getClass(); !isOfJdk(type); type = type.getSuperclass()) {
            try {
                for (Field field : type.getDeclaredFields()) {
                    if (!Modifier.isStatic(field.getModifiers()) && field.trySetAccessible()) {
                        values.add(field.get(whole));
                    }
                }
            } catch (IllegalAccessException | LinkageError unreadable) {
                // A field's type may be missing from the class path.
            }
        }
        return values;
    }
}
