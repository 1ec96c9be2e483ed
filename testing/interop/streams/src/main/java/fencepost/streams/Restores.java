package fencepost.streams;

import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.streams.processor.StateRestoreListener;

/** Prints how many changelog records each store restored. */
final class Restores implements StateRestoreListener {
    @Override
    public void onRestoreStart(TopicPartition partition, String store, long start, long end) {
        // The total is reported at the end.
    }

    @Override
    public void onBatchRestored(TopicPartition partition, String store, long end, long restored) {
        // The total is reported at the end.
    }

    @Override
    public void onRestoreEnd(TopicPartition partition, String store, long restored) {
        System.out.println("restored " + restored);
    }
}
