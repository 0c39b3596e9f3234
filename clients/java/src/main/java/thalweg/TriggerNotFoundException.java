package thalweg;

/** The cluster has no trigger of this name. */
public final class TriggerNotFoundException extends ThalwegException {
    private static final long serialVersionUID = 1;

    TriggerNotFoundException(Details details) {
        super(details);
    }
}
