import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.StringReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.Properties;
import java.util.StringJoiner;

/** Reads a properties file in hexadecimal UTF-8 from each line, and prints its entries or "refused" on one line. */
public final class ReadProperties {
    private ReadProperties() {
    }

    public static void main(String[] arguments) throws IOException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        StringBuilder output = new StringBuilder();
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            output.append(entries(new String(HexFormat.of().parseHex(line), StandardCharsets.UTF_8))).append('\n');
        }
        System.out.print(output);
    }

    private static String entries(String text) throws IOException {
        Properties properties = new Properties();
        try {
            properties.load(new StringReader(text));
        } catch (IllegalArgumentException malformedEscape) {
            return "refused";
        }
        StringJoiner entries = new StringJoiner(" ");
        properties.forEach((name, value) -> entries.add(hex(name) + "=" + hex(value)));
        return entries.toString();
    }

    private static String hex(Object text) {
        return HexFormat.of().formatHex(text.toString().getBytes(StandardCharsets.UTF_8));
    }
}
