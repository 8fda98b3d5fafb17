import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** What the drivers of `cargo xtask race --queues` share. The race gives its arguments as system properties. */
class Run {
    static final String SERVERS = System.getProperty("servers");
    /** By node id, from 1. */
    static final List<String> PIDS = List.of(System.getProperty("pids").split(","));
    static final long WARM_UP_MS = Long.getLong("warm.up.ms"), LENGTH_MS = Long.getLong("length.ms");
    static final byte[] JOB = new byte[100];
    /** A burst fills several batches. The backlog keeps workers busy, and a queue as short as RabbitMQ likes it. */
    private static final int BURST = 1_000, MAX_BACKLOG = 20_000;
    private static final long DEADLINE_MS = 90_000;
    private static final List<String> FIGURES = new ArrayList<>();

    interface Action {
        void run() throws Exception;
    }

    /** Counters at one moment. */
    record Sample(long jobs, long nanos, long cpuNanos) {
        static Sample of(AtomicLong done) throws IOException {
            return new Sample(done.get(), System.nanoTime(), serverCpuNanos());
        }

        double rateSince(Sample from) {
            return (jobs - from.jobs) * 1e9 / (nanos - from.nanos);
        }

        double cpuMicrosSince(Sample from) {
            return (cpuNanos - from.cpuNanos) / 1e3 / (jobs - from.jobs);
        }
    }

    /** Writes the figures, and ends the JVM. A failure in any thread ends it at once. */
    static void row(Action row) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        row.run();
        Files.write(Path.of("figures.txt"), FIGURES);
        Runtime.getRuntime().halt(0);
    }

    /** The race shows only the last lines, so the message comes again at the end. */
    static void fail(Throwable failure) {
        failure.printStackTrace();
        System.err.println(failure);
        Runtime.getRuntime().halt(1);
    }

    static void note(String word, Number value) {
        FIGURES.add(word + " " + value);
    }

    /** Sends jobs as fast as the workers finish them, so the server's CPU is that of a job's whole life. */
    static void flow(String word, Action send, AtomicLong done, Action join) throws Exception {
        var isOver = new AtomicBoolean();
        Thread feeder = start(() -> {
            for (long sent = 0; !isOver.get(); ) {
                if (sent - done.get() > MAX_BACKLOG - BURST) {
                    Thread.sleep(1);
                    continue;
                }
                for (long end = sent + BURST; sent < end; sent++) {
                    send.run();
                }
            }
        });
        join.run();
        Thread.sleep(WARM_UP_MS);
        Sample from = Sample.of(done);
        Thread.sleep(LENGTH_MS);
        Sample to = Sample.of(done);
        note(word + "-rate", to.rateSince(from));
        note(word + "-per-cpu", 1e6 / to.cpuMicrosSince(from));
        isOver.set(true);
        feeder.join();
    }

    static Thread start(Action action) {
        Thread thread = new Thread(() -> {
            try {
                action.run();
            } catch (Exception failure) {
                fail(failure);
            }
        });
        thread.start();
        return thread;
    }

    static void await(String what, Callable<Boolean> holds) throws Exception {
        for (long end = System.currentTimeMillis() + DEADLINE_MS; !holds.call(); Thread.sleep(2)) {
            if (System.currentTimeMillis() > end) {
                throw new TimeoutException("waited " + DEADLINE_MS + " ms for " + what);
            }
        }
    }

    /** Of the first node, without a JVM's compilers. */
    private static long serverCpuNanos() throws IOException {
        long sum = 0;
        for (var thread : Path.of("/proc", PIDS.get(0), "task").toFile().listFiles()) {
            try {
                if (!Files.readString(thread.toPath().resolve("comm")).contains("CompilerThre")) {
                    sum += Long.parseLong(Files.readString(thread.toPath().resolve("schedstat")).split(" ")[0]);
                }
            } catch (IOException ended) {
                // Only compilers come and go.
            }
        }
        return sum;
    }
}
