import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.common.runtime.CoordinatorMetadataImage;
import org.apache.kafka.coordinator.group.Utils;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.assignor.*;
import org.apache.kafka.coordinator.group.modern.*;

/** Writes what Kafka's classes for consumer groups do: assignments, patterns and hashes of topics. */
public final class GroupFacts {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final int GROUPS = 120;
    private static final int STEPS = 6;

    /** Arguments: the folder to write to, and a file with a pattern and names in each line, separated by tabs. */
    public static void main(String[] arguments) throws Exception {
        Path place = Path.of(arguments[0]);
        Random random = new Random(848);
        List<Object> groups = new ArrayList<>();
        for (int i = 0; i < GROUPS; i++) groups.add(group(random));
        write(place.resolve("assignments.jsonl"), groups);
        List<Object> patterns = new ArrayList<>();
        for (String line : Files.readAllLines(Path.of(arguments[1]))) patterns.add(pattern(line.split("\t", -1)));
        write(place.resolve("patterns.jsonl"), patterns);
        List<Object> hashes = new ArrayList<>();
        for (int partitions : new int[] {1, 2, 3, 7, 20, 50, 100, 300}) hashes.add(hash(random, partitions));
        write(place.resolve("topic_hashes.jsonl"), hashes);
    }

    private static void write(Path file, List<Object> lines) throws IOException {
        try (Writer writer = Files.newBufferedWriter(file, StandardCharsets.UTF_8)) {
            for (Object line : lines) writer.write(JSON.writeValueAsString(line) + "\n");
        }
    }

    // Members join and leave; after each step the assignor gets its last result.

    private record Member(String id, String instance, Set<Uuid> topics) {}

    private static Object group(Random random) {
        boolean isEven = random.nextInt(3) > 0;
        ConsumerGroupPartitionAssignor assignor = random.nextInt(4) == 0 ? new RangeAssignor() : new UniformAssignor();
        Map<Uuid, Integer> counts = new LinkedHashMap<>();
        for (int i = random.nextInt(random.nextInt(5) == 0 ? 12 : 4); i >= 0; i--)
            counts.put(new Uuid(random.nextLong(), random.nextLong()), 1 + random.nextInt(16));
        List<Uuid> ids = List.copyOf(counts.keySet());
        Map<String, Member> members = new LinkedHashMap<>();
        Map<String, Map<Uuid, Set<Integer>>> targets = new HashMap<>();
        List<Object> steps = new ArrayList<>();
        for (int step = 0; step < STEPS; step++) {
            if (members.size() > 1 && random.nextInt(4) == 0) {
                String gone = List.copyOf(members.keySet()).get(random.nextInt(members.size()));
                members.remove(gone);
                targets.remove(gone);
            } else {
                for (int i = random.nextInt(step == 0 ? 12 : 2); i >= 0; i--) {
                    Set<Uuid> topics = new LinkedHashSet<>(ids);
                    if (!isEven) topics.removeIf(id -> random.nextInt(3) == 0);
                    String id = new Uuid(random.nextLong(), random.nextLong()).toString();
                    members.put(id, new Member(id, random.nextInt(3) == 0 ? "i" + random.nextInt(1000) : null, topics));
                }
            }
            steps.add(assign(assignor, counts, ids, members, targets));
        }
        return Map.of("assignor", assignor.name(), "topics", counts, "steps", steps);
    }

    private static Object assign(ConsumerGroupPartitionAssignor assignor, Map<Uuid, Integer> counts, List<Uuid> ids,
            Map<String, Member> members, Map<String, Map<Uuid, Set<Integer>>> targets) {
        Map<String, MemberSubscriptionAndAssignmentImpl> specs = new HashMap<>();
        Map<Uuid, Map<Integer, String>> owners = new HashMap<>();
        members.forEach((id, member) -> {
            Map<Uuid, Set<Integer>> target = targets.getOrDefault(id, Map.of());
            target.forEach((topic, partitions) -> partitions.forEach(
                    partition -> owners.computeIfAbsent(topic, __ -> new HashMap<>()).put(partition, id)));
            specs.put(id, new MemberSubscriptionAndAssignmentImpl(
                    Optional.empty(), Optional.ofNullable(member.instance), member.topics, new Assignment(target)));
        });
        SubscribedTopicDescriber describer = new SubscribedTopicDescriber() {
            public int numPartitions(Uuid topic) { return counts.getOrDefault(topic, -1); }
            public Set<String> racksForPartition(Uuid topic, int partition) { return Set.of(); }
        };
        boolean isEven = members.values().stream().map(Member::topics).distinct().count() == 1;
        GroupAssignment result = assignor.assign(new GroupSpecImpl(Collections.unmodifiableMap(specs),
                isEven ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS, owners), describer);
        targets.clear();
        List<Object> rows = new ArrayList<>();
        for (String id : specs.keySet()) {
            Map<Uuid, Set<Integer>> target = new HashMap<>();
            MemberAssignment assignment = result.members().get(id);
            // As a record has it, and as it is read again.
            if (assignment != null)
                assignment.partitions().forEach((topic, partitions) -> target.put(topic, new HashSet<>(partitions)));
            targets.put(id, target);
            Map<Integer, Object> byNumber = new TreeMap<>();
            target.forEach((topic, partitions) -> byNumber.put(ids.indexOf(topic), new TreeSet<>(partitions)));
            rows.add(Arrays.asList(id, members.get(id).instance,
                    members.get(id).topics.stream().map(ids::indexOf).toList(), byNumber));
        }
        return rows;
    }

    // Patterns

    private static Object pattern(String[] fields) {
        Map<String, Object> line = new LinkedHashMap<>();
        line.put("pattern", fields[0]);
        try {
            Pattern pattern = Pattern.compile(fields[0]);
            Map<String, Boolean> names = new LinkedHashMap<>();
            for (int i = 1; i < fields.length; i++) names.put(fields[i], pattern.matcher(fields[i]).matches());
            line.put("names", names);
        } catch (PatternSyntaxException error) {
            line.put("error", error.getDescription());
        }
        return line;
    }

    // Hashes

    private static Object hash(Random random, int partitions) {
        Uuid id = new Uuid(random.nextLong(), random.nextLong());
        String name = "topic-" + partitions;
        List<List<String>> racks = new ArrayList<>();
        for (int i = 0; i < partitions; i++)
            racks.add(random.nextBoolean() ? List.of() : List.of("r" + random.nextInt(3), "rack-a", "rack-a"));
        CoordinatorMetadataImage.TopicMetadata topic = new CoordinatorMetadataImage.TopicMetadata() {
            public String name() { return name; }
            public Uuid id() { return id; }
            public int partitionCount() { return partitions; }
            public List<String> partitionRacks(int partition) { return new ArrayList<>(racks.get(partition)); }
        };
        CoordinatorMetadataImage image = (CoordinatorMetadataImage) java.lang.reflect.Proxy.newProxyInstance(
                GroupFacts.class.getClassLoader(), new Class<?>[] {CoordinatorMetadataImage.class},
                (proxy, method, values) -> Optional.of(topic));
        long hash = Utils.computeTopicHash(name, image);
        return Map.of("name", name, "id", id.toString(), "racks", racks, "hash", hash,
                "group_hash", Utils.computeGroupHash(Map.of(name, hash, "a", 7L)));
    }
}
