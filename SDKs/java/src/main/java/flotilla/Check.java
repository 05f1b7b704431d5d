package flotilla;

/** Argument checks. */
final class Check {
    private Check() {}

    static void that(boolean holds, String problem) {
        if (!holds) throw new FlotillaException(ErrorCode.INVALID_INPUT, problem);
    }

    static int atLeast(int least, int value, String name) {
        that(value >= least, name + " must be at least " + least + ", got " + value);
        return value;
    }
}
