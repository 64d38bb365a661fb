import com.fasterxml.jackson.databind.JsonNode;

/** A range of versions as the schemas write it: "3+", "0-4", "2" or "none". */
record Versions(int low, int high) {
    static final Versions NONE = new Versions(0, -1);
    private static final int HIGHEST = Short.MAX_VALUE;

    static Versions of(JsonNode text) {
        if (text == null || text.isNull() || text.asText().isBlank() || text.asText().equals("none")) return NONE;
        String range = text.asText().trim();
        if (range.endsWith("+")) return new Versions(Integer.parseInt(range.substring(0, range.length() - 1)), HIGHEST);
        String[] ends = range.split("-");
        return new Versions(Integer.parseInt(ends[0]), Integer.parseInt(ends[ends.length - 1]));
    }

    boolean contain(int version) {
        return low <= version && version <= high;
    }

    boolean isEmpty() {
        return high < low;
    }
}
