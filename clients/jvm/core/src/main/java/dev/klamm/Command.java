package dev.klamm;

import java.nio.file.Path;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * A program for {@link Klamm#run(Command)}: {@code Command.of("java", "-jar", "billing.jar")}. No shell is involved.
 * In its words and variables, "{bootstrap_servers}" stands for the cluster's address. Each method returns a changed
 * copy.
 */
public final class Command {
    private static final int NAME_MAX = 100;
    /** Matches the names of options and settings whose values are secrets. */
    private static final String SECRET_NAME = "(?i:"
            + "passw(?:or)?d|passphrase|secret|jaas(?:[._-]?config)?|credentials?|token|authorization|cookie|"
            + "user[._-]?info|"
            + "(?:api|access|private|secret|signing|encryption|account|license|keystore|ssl)[._-]?key(?:[._-]?pem)?|"
            + "(?<![a-z])(?:pass|pwd|auth)(?![a-z]|[._-][a-z])|private)";
    private static final Pattern URL_PASSWORD = Pattern.compile("(://[^\\s:/@]*:)[^\\s/]+@");
    private static final Pattern SECRET_OPTION = Pattern.compile("-[^=]*" + SECRET_NAME + "[^=]*");
    private static final Pattern SECRET_ASSIGNMENT = Pattern.compile("(" + SECRET_NAME + "[^=]*=).*", Pattern.DOTALL);

    final List<String> words;
    final Map<String, String> variables;
    final Path directory;
    /** The expected exit status after SIGTERM, or null. */
    final Integer stopStatus;

    private Command(List<String> words, Map<String, String> variables, Path directory, Integer stopStatus) {
        this.words = words;
        this.variables = variables;
        this.directory = directory;
        this.stopStatus = stopStatus;
    }

    public static Command of(String... words) {
        if (words.length == 0) {
            throw new IllegalArgumentException("a command needs a program");
        }
        return new Command(List.of(words), Map.of(), null, null);
    }

    /** Adds a variable to the environment that the command inherits from the test. */
    public Command env(String name, String value) {
        Map<String, String> changed = new LinkedHashMap<>(variables);
        changed.putAll(Map.of(name, value));
        return new Command(words, changed, directory, stopStatus);
    }

    /** Sets the working directory. */
    public Command directory(Path path) {
        return new Command(words, variables, path, stopStatus);
    }

    /**
     * States the status with which the command exits when it is stopped. Any other status is then a crash. A signal
     * counts as 128 plus its number.
     */
    public Command stopStatus(int status) {
        return new Command(words, variables, directory, status);
    }

    /** Returns a copy that knows where the cluster is. The registry's URL can be null. */
    Command forCluster(String servers, String registry) {
        Map<String, String> all = new LinkedHashMap<>();
        List.of("KAFKA_BOOTSTRAP_SERVERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS", "KLAMM_BOOTSTRAP_SERVER")
                .forEach(name -> all.put(name, servers));
        if (registry != null) {
            List.of("SCHEMA_REGISTRY_URL", "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL")
                    .forEach(name -> all.put(name, registry));
        }
        variables.forEach((name, value) -> all.put(name, value.replace("{bootstrap_servers}", servers)));
        return new Command(words.stream().map(word -> word.replace("{bootstrap_servers}", servers)).toList(), all,
                directory, stopStatus);
    }

    /**
     * Returns the beginning of the command line, without the program's directory. It hides the values in arguments such
     * as "--password x" and "-Dsasl.password=x".
     */
    @Override
    public String toString() {
        StringBuilder all = new StringBuilder(words.get(0).replaceFirst(".*[/\\\\]", ""));
        for (int i = 1; i < words.size(); i++) {
            all.append(' ').append(SECRET_OPTION.matcher(words.get(i - 1)).matches() ? "<hidden>"
                    : SECRET_ASSIGNMENT.matcher(words.get(i)).replaceFirst("$1<hidden>"));
        }
        String whole = URL_PASSWORD.matcher(all).replaceAll("$1<hidden>@");
        String shown = whole.substring(0, Math.min(whole.length(), NAME_MAX)).split("\n", 2)[0];
        return shown.equals(whole) ? shown : shown + "...";
    }
}
