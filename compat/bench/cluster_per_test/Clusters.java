import dev.klamm.Klamm;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;

/** Starts and stops one cluster, and then as many as the argument says. See `measure` in __main__.py. */
public final class Clusters {
    private Clusters() {
    }

    public static void main(String[] arguments) throws IOException {
        Klamm.keepProcess();
        for (int count : List.of(1, Integer.parseInt(arguments[0]))) {
            List<Double> readyMs = new ArrayList<>();
            while (readyMs.size() < count) {
                long began = System.nanoTime();
                Klamm klamm = Klamm.start();
                readyMs.add((System.nanoTime() - began) / 1e6);
                klamm.close();
            }
            System.out.println(readyMs);
            System.in.read();
        }
    }
}
