import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.assignor.SimpleAssignor;
import org.apache.kafka.coordinator.group.modern.*;

/** Writes what Kafka's assignor for share groups does, while members and initialized partitions come and go. */
public final class ShareFacts {
    private static final int GROUPS = 120;
    private static final int STEPS = 8;

    /** Argument: the folder to write to. */
    public static void main(String[] arguments) throws Exception {
        Random random = new Random(932);
        try (Writer writer = Files.newBufferedWriter(Path.of(arguments[0], "share_assignments.jsonl"))) {
            for (int i = 0; i < GROUPS; i++) writer.write(new ObjectMapper().writeValueAsString(group(random)) + "\n");
        }
    }

    private static Object group(Random random) {
        boolean isEven = random.nextInt(3) > 0;
        Map<Uuid, Integer> counts = new LinkedHashMap<>();
        for (int i = random.nextInt(4); i >= 0; i--)
            counts.put(new Uuid(random.nextLong(), random.nextLong()), 1 + random.nextInt(random.nextInt(4) == 0 ? 40 : 8));
        List<Uuid> ids = List.copyOf(counts.keySet());
        Map<Uuid, Set<Integer>> initialized = new HashMap<>();
        Map<String, Set<Uuid>> members = new LinkedHashMap<>();
        Map<String, Map<Uuid, Set<Integer>>> targets = new HashMap<>();
        Set<Uuid> common = new LinkedHashSet<>(ids);
        List<Object> steps = new ArrayList<>();
        for (int step = 0; step < STEPS; step++) {
            if (members.size() > 1 && random.nextInt(3) == 0) {
                String gone = List.copyOf(members.keySet()).get(random.nextInt(members.size()));
                members.remove(gone);
                targets.remove(gone);
            } else {
                for (int i = random.nextInt(random.nextInt(6) == 0 ? 30 : 3); i >= 0; i--)
                    members.put(new Uuid(random.nextLong(), random.nextLong()).toString(), topics(random, ids, isEven ? common : null));
            }
            if (isEven && random.nextInt(6) == 0) {
                Set<Uuid> changed = topics(random, ids, null);
                members.replaceAll((id, topics) -> changed);
                common = changed;
            }
            for (Uuid id : ids)
                if (random.nextInt(3) > 0) {
                    Set<Integer> partitions = initialized.computeIfAbsent(id, __ -> new HashSet<>());
                    for (int i = 0; i < counts.get(id); i++) if (random.nextInt(4) > 0) partitions.add(i);
                }
            steps.add(assign(counts, ids, initialized, members, targets));
        }
        return Map.of("topics", counts, "steps", steps);
    }

    private static Set<Uuid> topics(Random random, List<Uuid> ids, Set<Uuid> common) {
        if (common != null) return common;
        Set<Uuid> topics = new LinkedHashSet<>(ids);
        topics.removeIf(id -> random.nextInt(3) == 0);
        return topics;
    }

    private static Object assign(Map<Uuid, Integer> counts, List<Uuid> ids, Map<Uuid, Set<Integer>> initialized,
            Map<String, Set<Uuid>> members, Map<String, Map<Uuid, Set<Integer>>> targets) {
        Map<String, MemberSubscriptionAndAssignmentImpl> specs = new HashMap<>();
        members.forEach((id, topics) -> specs.put(id, new MemberSubscriptionAndAssignmentImpl(Optional.empty(),
                Optional.empty(), topics, new Assignment(targets.getOrDefault(id, Map.of())))));
        SubscribedTopicDescriber describer = new SubscribedTopicDescriber() {
            public int numPartitions(Uuid topic) { return counts.getOrDefault(topic, -1); }
            public Set<String> racksForPartition(Uuid topic, int partition) { return Set.of(); }
        };
        boolean isEven = members.values().stream().distinct().count() == 1;
        Map<String, Object> line = new LinkedHashMap<>();
        Map<Integer, Object> open = new TreeMap<>();
        initialized.forEach((topic, partitions) -> open.put(ids.indexOf(topic), new TreeSet<>(partitions)));
        line.put("initialized", open);
        GroupAssignment result;
        try {
            result = new SimpleAssignor().assign(new GroupSpecImpl(Collections.unmodifiableMap(specs),
                    isEven ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS, Map.of(),
                    Optional.of(initialized)), describer);
        } catch (RuntimeException error) {
            line.put("error", error.getClass().getSimpleName());
            result = new GroupAssignment(Map.of());
        }
        targets.clear();
        List<Object> rows = new ArrayList<>();
        for (String id : specs.keySet()) {
            Map<Uuid, Set<Integer>> target = new HashMap<>();
            MemberAssignment assignment = result.members().get(id);
            // As a record has it, and as it is read again.
            if (assignment != null)
                for (Uuid topic : ids) {
                    Set<Integer> partitions = assignment.partitions().get(topic);
                    if (partitions != null) target.put(topic, new HashSet<>(new TreeSet<>(partitions)));
                }
            targets.put(id, target);
            Map<Integer, Object> byNumber = new TreeMap<>();
            target.forEach((topic, partitions) -> byNumber.put(ids.indexOf(topic), new TreeSet<>(partitions)));
            rows.add(List.of(id, members.get(id).stream().map(ids::indexOf).toList(), byNumber));
        }
        line.put("members", rows);
        return line;
    }
}
