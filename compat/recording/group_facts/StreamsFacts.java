import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.api.streams.assignor.*;
import org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor;

/** Writes how Kafka assigns the tasks of streams groups whose members join and leave. */
public final class StreamsFacts {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final int GROUPS = 100;
    private static final int STEPS = 6;

    /** Argument: the folder to write to. */
    public static void main(String[] arguments) throws Exception {
        Random random = new Random(1071);
        Path file = Path.of(arguments[0]).resolve("task_assignments.jsonl");
        try (Writer writer = Files.newBufferedWriter(file, StandardCharsets.UTF_8)) {
            for (int i = 0; i < GROUPS; i++) writer.write(JSON.writeValueAsString(group(random, i % 4 == 3)) + "\n");
        }
    }

    private record Member(String process, Map<String, String> tags, Map<String, Map<Integer, Long>> offsets)
            implements MemberAssignmentMetadata {
        public Optional<String> instanceId() { return Optional.empty(); }
        public Optional<String> rackId() { return Optional.empty(); }
        public String processId() { return process; }
        public Map<String, String> clientTags() { return tags; }
    }

    private record State(Map<String, Set<Integer>> activeTasks, Map<String, Set<Integer>> standbyTasks,
            Map<String, Map<Integer, Long>> taskOffsets) implements MemberAssignmentState {
        public Map<String, Set<Integer>> warmupTasks() { return Map.of(); }
        public Map<String, Map<Integer, Long>> taskEndOffsets() { return Map.of(); }
    }

    private record Configs(int numStandbyReplicas, List<String> rackAwareAssignmentTags) implements AssignmentConfigs {}

    private record Group(Map<String, Member> members, Map<String, State> states, Configs configs) implements GroupSpec {
        public Collection<String> memberIds() { return members.keySet(); }
        public MemberAssignmentMetadata memberMetadata(String id) { return members.get(id); }
        public MemberAssignmentState memberAssignmentState(String id) { return states.get(id); }
    }

    private record Topology(Map<String, Integer> counts, Set<String> stateful) implements TopologyDescriber {
        public List<String> subtopologies() { return List.copyOf(counts.keySet()); }
        public int maxNumInputPartitions(String subtopology) { return counts.get(subtopology); }
        public boolean isStateful(String subtopology) { return stateful.contains(subtopology); }
    }

    private static Object group(Random random, boolean hasRacks) {
        Map<String, Integer> counts = new TreeMap<>();
        Set<String> stateful = new TreeSet<>();
        for (int i = random.nextInt(4); i >= 0; i--) {
            counts.put("" + i, 1 + random.nextInt(12));
            if (random.nextInt(3) > 0) stateful.add("" + i);
        }
        Topology topology = new Topology(counts, stateful);
        Configs configs = new Configs(random.nextInt(3), hasRacks ? List.of("zone", "cluster") : List.of());
        Map<String, Member> members = new HashMap<>();
        Map<String, State> states = new HashMap<>();
        List<String> processes = new ArrayList<>();
        List<Object> steps = new ArrayList<>();
        for (int step = 0; step < STEPS; step++) {
            if (members.size() > 1 && random.nextInt(3) == 0) {
                String gone = List.copyOf(members.keySet()).get(random.nextInt(members.size()));
                members.remove(gone);
                states.remove(gone);
            } else {
                for (int i = random.nextInt(step == 0 ? 10 : 2); i >= 0; i--) join(random, topology, processes, members, states);
            }
            // A new table, as Kafka makes one for each assignment.
            Group group = new Group(new HashMap<>(members), states, configs);
            steps.add(assign(group, topology));
        }
        return Map.of("subtopologies", counts, "stateful", stateful, "standbys", configs.numStandbyReplicas,
                "tags", configs.rackAwareAssignmentTags, "steps", steps);
    }

    private static void join(Random random, Topology topology, List<String> processes, Map<String, Member> members,
            Map<String, State> states) {
        if (processes.isEmpty() || random.nextInt(2) == 0)
            processes.add(new Uuid(random.nextLong(), random.nextLong()).toString());
        int process = random.nextInt(processes.size());
        Map<String, Map<Integer, Long>> offsets = new TreeMap<>();
        if (random.nextInt(4) == 0)
            for (String subtopology : topology.stateful) {
                Map<Integer, Long> ofOne = new TreeMap<>();
                for (int i = 0; i < topology.counts.get(subtopology); i++)
                    if (random.nextInt(3) == 0) ofOne.put(i, (long) random.nextInt(1000));
                if (!ofOne.isEmpty()) offsets.put(subtopology, ofOne);
            }
        String id = new Uuid(random.nextLong(), random.nextLong()).toString();
        Map<String, String> tags = new TreeMap<>(Map.of("zone", "z" + process % 3, "cluster", "c" + process % 2));
        members.put(id, new Member(processes.get(process), tags, offsets));
        states.put(id, new State(Map.of(), Map.of(), offsets));
    }

    private static Object assign(Group group, Topology topology) {
        GroupAssignment result = new StickyTaskAssignor().assign(group, topology);
        List<Object> rows = new ArrayList<>();
        for (String id : group.memberIds()) {
            MemberAssignment tasks = result.members().get(id);
            Member member = group.members.get(id);
            rows.add(List.of(id, member.process, member.tags, member.offsets, sorted(tasks.activeTasks()), sorted(tasks.standbyTasks())));
            group.states.put(id, new State(tasks.activeTasks(), tasks.standbyTasks(), member.offsets));
        }
        return rows;
    }

    private static Map<String, Set<Integer>> sorted(Map<String, Set<Integer>> tasks) {
        Map<String, Set<Integer>> sorted = new TreeMap<>();
        tasks.forEach((subtopology, partitions) -> sorted.put(subtopology, new TreeSet<>(partitions)));
        return sorted;
    }
}
