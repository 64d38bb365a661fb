package dev.klamm.spring;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;

/**
 * Copies the brokers' part of the JVM's JAAS configuration to a file for klamm's process. Unlike the file that
 * java.security.auth.login.config names, the copy has its system properties expanded, and includes a configuration that
 * was set in code.
 */
final class JaasFile {
    static final String SETTING = "java.security.auth.login.config";
    private static final String SECTION = "KafkaServer";

    private JaasFile() {
    }

    /** Returns a temporary file that only this user can read, or null if the JVM has no section for these listeners. */
    static Path write(List<Listener> listeners) {
        List<String> names = new ArrayList<>(List.of(SECTION));
        listeners.forEach(each -> names.add(each.name().toLowerCase(Locale.ROOT) + "." + SECTION));
        StringBuilder text = new StringBuilder();
        for (String name : names) {
            AppConfigurationEntry[] modules = Configuration.getConfiguration().getAppConfigurationEntry(name);
            if (modules != null) {
                text.append(name).append(" {\n");
                for (AppConfigurationEntry module : modules) {
                    append(text, module);
                }
                text.append("};\n");
            }
        }
        try {
            return text.isEmpty() ? null : Files.writeString(Files.createTempFile("klamm-", ".jaas"), text);
        } catch (IOException error) {
            throw new UncheckedIOException("cannot write the JAAS configuration for klamm", error);
        }
    }

    private static void append(StringBuilder text, AppConfigurationEntry module) {
        String flag = module.getControlFlag().toString(); // such as "LoginModuleControlFlag: required"
        text.append(module.getLoginModuleName()).append(flag.substring(flag.lastIndexOf(' ')));
        module.getOptions().forEach((name, value) -> text.append(" " + quoted(name) + "=" + quoted(value)));
        text.append(";\n");
    }

    private static String quoted(Object value) {
        return '"' + String.valueOf(value).replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n") + '"';
    }
}
