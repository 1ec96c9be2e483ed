package fencepost.common;

/** A guarantee was broken, or a step did not end in time. */
public final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1;

    public Failure(String message) {
        super(message);
    }
}
