package dev.klamm;

import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.InvocationTargetException;
import java.time.temporal.TemporalAccessor;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;

/** Writes objects that have Jackson's annotations with the project's own Jackson 2 or 3, through reflection. */
final class Jackson {
    /** Both versions share the annotations of the package com.fasterxml.jackson.annotation. */
    private static final String VERSION_2 = "com.fasterxml.jackson.databind.";
    private static final String VERSION_3 = "tools.jackson.databind.";
    /** The names of the Jackson annotations in a class and its supertypes. */
    private static final ClassValue<Set<String>> ANNOTATIONS = new ClassValue<>() {
        @Override
        protected Set<String> computeValue(Class<?> type) {
            return Reachable.isOfJdk(type) ? Set.of() : annotationsOf(type);
        }
    };
    /** A mapper for each class ObjectMapper, because the first use of a mapper is slow. */
    private static final ClassValue<Object> MAPPERS = new ClassValue<>() {
        @Override
        protected Object computeValue(Class<?> type) {
            try {
                return type.getName().startsWith(VERSION_3) ? newMapper3(type) : newMapper2(type);
            } catch (ReflectiveOperationException error) {
                throw new IllegalArgumentException("klamm cannot create a " + type.getName(), error);
            }
        }
    };

    private Jackson() {
    }

    /** Returns an object as {@link Json#data} does. It is empty if Jackson is not meant to write it, or cannot. */
    static Optional<Object> data(Object value) {
        if (Reachable.isOfJdk(value.getClass())) {
            return Optional.empty();
        }
        List<Object> parts = Reachable.from(List.of(value), value instanceof Enum ? 0 : Integer.MAX_VALUE);
        List<Class<?>> annotated = parts.stream().<Class<?>>map(Object::getClass).distinct()
                .filter(type -> !ANNOTATIONS.get(type).isEmpty()).toList();
        if (annotated.isEmpty()) {
            return Optional.empty();
        }
        String ignored = "the Jackson annotations of " + annotated.get(0).getName() + " are ignored, because ";
        Optional<Object> mapper = mapperFor(annotated);
        if (mapper.isEmpty()) {
            Warnings.warn(ignored + "jackson-databind is not on the class path: add it, or pass a serializer");
            return Optional.empty();
        }
        try {
            return Optional.of(written(mapper.get(), value, parts));
        } catch (ReflectiveOperationException error) {
            Throwable cause = error instanceof InvocationTargetException ? error.getCause() : error;
            Warnings.warn(ignored + "Jackson cannot write the object; pass a serializer. " + cause);
            return Optional.empty();
        }
    }

    private static Json.Typed written(Object mapper, Object value, List<Object> parts)
            throws ReflectiveOperationException {
        Set<String> times = new HashSet<>();
        Set<String> bytes = new HashSet<>();
        Object json = json(mapper, value);
        for (Object part : parts) {
            if ((Json.isTime(part) || part instanceof byte[]) && json(mapper, part) instanceof String text) {
                (part instanceof byte[] ? bytes : times).add(text);
            }
        }
        return new Json.Typed(json, times, bytes);
    }

    private static Object json(Object mapper, Object value) throws ReflectiveOperationException {
        Object text = mapper.getClass().getMethod("writeValueAsString", Object.class).invoke(mapper, value);
        return Json.parseVerbatim((String) text);
    }

    /** Prefers Jackson 3, because a project that has both usually has version 2 only for a library. */
    private static Optional<Object> mapperFor(List<Class<?>> annotated) {
        boolean needs2 = annotated.stream().flatMap(type -> ANNOTATIONS.get(type).stream())
                .anyMatch(name -> name.startsWith(VERSION_2));
        for (String version : needs2 ? List.of(VERSION_2) : List.of(VERSION_3, VERSION_2)) {
            try {
                return Optional.of(MAPPERS.get(load(version + "ObjectMapper", annotated.get(0))));
            } catch (ClassNotFoundException absent) {
                // The project may have the other version.
            }
        }
        return Optional.empty();
    }

    private static Object newMapper3(Class<?> type) throws ReflectiveOperationException {
        Object builder = load(VERSION_3 + "json.JsonMapper", type).getMethod("builder").invoke(null);
        builder.getClass().getMethod("findAndAddModules").invoke(builder);
        return builder.getClass().getMethod("build").invoke(builder);
    }

    /** Writes times in ISO 8601, as Spring Boot, Quarkus and Jackson 3 do, even without the module for java.time. */
    private static Object newMapper2(Class<?> type) throws ReflectiveOperationException {
        Object mapper = type.getConstructor().newInstance();
        Object times = load(VERSION_2 + "module.SimpleModule", type).getConstructor().newInstance();
        Object asString = load(VERSION_2 + "ser.std.ToStringSerializer", type).getField("instance").get(null);
        times.getClass().getMethod("addSerializer", Class.class, load(VERSION_2 + "JsonSerializer", type))
                .invoke(times, TemporalAccessor.class, asString);
        type.getMethod("registerModule", load(VERSION_2 + "Module", type)).invoke(mapper, times);
        type.getMethod("findAndRegisterModules").invoke(mapper); // later modules take precedence
        Class<?> feature = load(VERSION_2 + "SerializationFeature", type);
        for (String name : List.of("WRITE_DATES_AS_TIMESTAMPS", "WRITE_DURATIONS_AS_TIMESTAMPS")) {
            type.getMethod("disable", feature).invoke(mapper, feature.getField(name).get(null));
        }
        return mapper;
    }

    private static Class<?> load(String name, Class<?> neighbor) throws ClassNotFoundException {
        return Class.forName(name, true, neighbor.getClassLoader());
    }

    private static Set<String> annotationsOf(Class<?> type) {
        List<AnnotatedElement> elements = new ArrayList<>(List.of(type));
        try {
            elements.addAll(List.of(type.getDeclaredFields()));
            elements.addAll(List.of(type.getDeclaredMethods()));
            Stream.of(type.getDeclaredConstructors()).forEach(each -> elements.addAll(List.of(each.getParameters())));
        } catch (LinkageError unreadable) {
            // A member's type may be missing from the class path.
        }
        Set<String> names = new HashSet<>();
        for (AnnotatedElement element : elements) {
            for (Annotation annotation : element.getDeclaredAnnotations()) {
                // A project's own annotation can bundle Jackson's, with @JacksonAnnotationsInside.
                Stream.concat(Stream.of(annotation), Stream.of(annotation.annotationType().getDeclaredAnnotations()))
                        .map(each -> each.annotationType().getName())
                        .filter(name -> name.startsWith("com.fasterxml.jackson.") || name.startsWith("tools.jackson."))
                        .forEach(names::add);
            }
        }
        Stream.concat(Stream.ofNullable(type.getSuperclass()), Stream.of(type.getInterfaces()))
                .forEach(parent -> names.addAll(ANNOTATIONS.get(parent)));
        return names;
    }
}
