package dev.klamm;

import java.util.List;
import java.util.Map;

/** A group's committed offsets, and the number of records that follow them. */
public record GroupOffsets(String group, long lag, List<Partition> partitions) {
    /** The committed offset is null if there is none. The end is the offset that the next record will get. */
    public record Partition(String topic, int partition, Long offset, long lag, long end) {
    }

    static GroupOffsets of(Map<String, Object> result) {
        List<Partition> partitions = Json.objects(result.get("partitions")).stream().map(row -> new Partition(
                Json.string(row, "topic"), (int) Json.number(row, "partition"), (Long) row.get("offset"),
                Json.number(row, "lag"), Json.number(row, "end"))).toList();
        return new GroupOffsets(Json.string(result, "group"), Json.number(result, "lag"), partitions);
    }
}
