package org.fencepost.apache;

import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogManager;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;

/**
 * The remote store that the brokers of one test share. Kafka's tests watch a `LocalTieredStorage` in each broker, so each upload and
 * deletion that the store shows is repeated on such a plugin. An object does not name its broker, so the partition's leader gets the credit.
 */
public final class Store {
    private static final String DESCRIPTION = ".description";
    private static Store current;

    private final Path root = Peer.get(() -> Files.createTempDirectory("store"));
    private final Path objects = root.resolve("objects");
    private final Map<Integer, Watcher> watchers = new TreeMap<>();
    /** What the plugins hold, by the path of the segment's objects without their suffix. */
    private final Map<Path, RemoteLogSegmentMetadata> repeated = new HashMap<>();

    private record Watcher(Peer peer, Probe probe, LocalTieredStorage plugin) {}

    private record Leader(int id, TopicIdPartition partition) {}

    private Store() {}

    static synchronized Store current() {
        if (current == null) current = new Store();
        return current;
    }

    /** Deletes the store of the current test, whose brokers have ended. */
    static synchronized void end() {
        if (current == null) return;
        try {
            Utils.delete(current.root.toFile());
        } catch (IOException e) {
            // Anything left is in the test's temporary directory.
        }
        current = null;
    }

    /** The tests wait only seconds for a deletion, which Fencepost delays by a day. */
    Map<String, String> settings() {
        return Map.of(Tiering.STORE, objects.toString(), "fencepost.remote.log.delete.delay.ms", "0");
    }

    /** The manager through which a test finds the plugin of a broker. */
    synchronized RemoteLogManager manager(Peer peer, Probe probe) {
        if (Peer.IS_KAFKA) throw new Unsupported(Unsupported.PLUGIN, "the plugin of tiered storage runs in another JVM");
        LocalTieredStorage plugin = watchers.computeIfAbsent(peer.id, id -> new Watcher(peer, probe, plugin(id))).plugin();
        return Inside.substitute(RemoteLogManager.class, (name, args) -> name.equals("storageManager") ? plugin : null);
    }

    private LocalTieredStorage plugin(int id) {
        LocalTieredStorage plugin = new LocalTieredStorage();
        plugin.configure(Map.of("dir", root.toString(), "broker.id", id, "node.id", id));
        return plugin;
    }

    /** Gives the plugins what has changed in the store. It runs whenever a test looks at them. */
    public static void refresh() throws IOException, RemoteStorageException {
        current().repeatChanges();
    }

    private synchronized void repeatChanges() throws IOException, RemoteStorageException {
        Map<Path, List<Path>> segments = segments();
        for (var segment : segments.entrySet()) {
            if (!repeated.containsKey(segment.getKey())) repeatUpload(segment.getKey(), segment.getValue());
        }
        for (Path stem : List.copyOf(repeated.keySet())) {
            if (segments.containsKey(stem)) continue;
            RemoteLogSegmentMetadata metadata = repeated.remove(stem);
            // A deleted topic has no leader.
            watchers.get(leader(stem).map(Leader::id).orElse(metadata.brokerId())).plugin().deleteLogSegmentData(metadata);
        }
    }

    /** The objects of each upload, in the order of their names: `TOPIC_ID-PARTITION/BASE-END-TIME-RANDOM.0000` and so on, then the description. */
    private Map<Path, List<Path>> segments() {
        Map<Path, List<Path>> all = new TreeMap<>();
        for (File folder : list(objects.toFile(), "\\p{XDigit}{32}-\\d+")) {
            for (File object : list(folder, "[^.]+\\.(\\d+|description)")) {
                Path stem = folder.toPath().resolve(object.getName().split("\\.")[0]);
                all.computeIfAbsent(stem, key -> new ArrayList<>()).add(object.toPath());
            }
        }
        return all;
    }

    private static List<File> list(File folder, String pattern) {
        File[] found = folder.listFiles((parent, name) -> name.matches(pattern));
        return found == null ? List.of() : Arrays.stream(found).sorted().toList();
    }

    private void repeatUpload(Path stem, List<Path> parts) throws IOException, RemoteStorageException {
        if (parts.size() < 2 || !parts.get(parts.size() - 1).toString().endsWith(DESCRIPTION)) return;
        Leader leader = leader(stem).orElse(null);
        if (leader == null) return;
        Path log = root.resolve("segment"), empty = Files.write(root.resolve("empty"), new byte[0]);
        try (OutputStream out = Files.newOutputStream(log)) {
            for (Path part : parts.subList(0, parts.size() - 1)) Files.copy(part, out);
        } catch (NoSuchFileException deleted) {
            return;
        }
        String[] numbers = stem.getFileName().toString().split("-");
        long base = Long.parseLong(numbers[0]), end = Long.parseLong(numbers[1]), time = Long.parseLong(numbers[2]);
        // The plugin only needs the indexes and the leader epochs to exist.
        var metadata = new RemoteLogSegmentMetadata(RemoteLogSegmentId.generateNew(leader.partition()), base, end - 1, time, leader.id(), time,
            (int) Files.size(log), Map.of(0, base));
        var data = new LogSegmentData(log, empty, empty, Optional.empty(), empty, ByteBuffer.allocate(1));
        watchers.get(leader.id()).plugin().copyLogSegmentData(metadata, data);
        repeated.put(stem, metadata);
    }

    /** The running broker that takes itself for the leader of the partition whose folder has `stem`. */
    private Optional<Leader> leader(Path stem) {
        String[] folder = stem.getParent().getFileName().toString().split("-");
        Uuid id = new Uuid(Long.parseUnsignedLong(folder[0].substring(0, 16), 16), Long.parseUnsignedLong(folder[0].substring(16), 16));
        int index = Integer.parseInt(folder[1]);
        for (Watcher watcher : watchers.values()) {
            if (!watcher.peer().running()) continue;
            var metadata = watcher.probe().metadata();
            var found = metadata.topicMetadata().stream().filter(topic -> topic.topicId().equals(id)).findFirst()
                .flatMap(topic -> MetadataView.partition(metadata, topic.topic(), index))
                .filter(partition -> partition.leaderId.equals(Optional.of(watcher.peer().id)));
            if (found.isPresent()) return Optional.of(new Leader(watcher.peer().id, new TopicIdPartition(id, found.get().topicPartition)));
        }
        return Optional.empty();
    }
}
