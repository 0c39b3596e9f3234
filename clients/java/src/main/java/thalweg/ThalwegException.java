package thalweg;

/** An error of a call to the cluster. The message names the cause and the remedy. */
public class ThalwegException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String reason;
    private final boolean perhapsApplied;
    private final String requestId;

    /** Whether the node runs a version that does not know the call. During an upgrade, others may know it. */
    boolean isOfOldNode;

    /** The address to which the node has sent the client. */
    String redirect = "";

    /** The node only asks the client to reconnect. */
    boolean isPlanned;

    /**
     * Whether the TLS settings of this side and the node do not fit. No call works before one of them is changed, but
     * that happens in a running system: certificates are renewed.
     */
    boolean isOfTls;

    /** How long the node has asked the client to wait. */
    long retryAfterMillis;

    /** What an error consists of. */
    record Details(String message, String reason, boolean perhapsApplied, String requestId) {}

    ThalwegException(Details details) {
        super(details.message());
        this.reason = details.reason();
        this.perhapsApplied = details.perhapsApplied();
        this.requestId = details.requestId();
    }

    /**
     * Why, for programs.
     *
     * @return a value of {@code Error.Reason} in {@code error.proto}, such as {@code STREAM_NOT_FOUND}
     */
    public String reason() {
        return reason;
    }

    /**
     * Whether the change may have been made although the call has failed.
     *
     * @return false if nothing was changed or written
     */
    public boolean perhapsApplied() {
        return perhapsApplied;
    }

    /**
     * Finds the call in the logs of the nodes.
     *
     * @return the id; empty if no node has answered
     */
    public String requestId() {
        return requestId;
    }
}
