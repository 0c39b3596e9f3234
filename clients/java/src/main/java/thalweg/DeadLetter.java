package thalweg;

import java.time.Instant;
import thalweg.proto.v1.PeekedDeadLetter;

/**
 * A record that a queue has given up.
 *
 * @param sequenceNumber that of the record
 * @param arrived when the cluster got the record
 * @param receiveCount how often it was received
 * @param reason why it was given up
 */
public record DeadLetter(
        String sequenceNumber,
        Instant arrived,
        int receiveCount,
        String reason) {

    static DeadLetter from(PeekedDeadLetter letter) {
        return new DeadLetter(
                letter.getSequenceNumber(),
                Instant.ofEpochMilli(letter.getArrivedMs()),
                letter.getReceiveCount(),
                letter.getReason());
    }
}
