package flotilla;

import java.util.List;

/**
 * The check before a deploy. It replays a live fleet's open runs against new code, runs no step, and changes no run.
 *
 * <pre>{@code
 * DeployCheck.builder().join("node1:8080").add(CHECKOUT).verify();
 * }</pre>
 */
public final class DeployCheck {
    /** Configures a check. Add the new code's definitions, and use {@link #set} for {@code certs} and {@code token}. */
    public static final class Builder extends ClientBuilder<Builder> {
        private Json request = Json.EMPTY;

        private Builder() {}

        /** Sets the HTTP addresses of nodes. If one fails, the check uses the next. */
        public Builder join(String... addresses) {
            return set("join", String.join(",", addresses));
        }

        /**
         * Checks only the runs of these workflows, which must have been added. By default all open runs are checked,
         * and the run of a workflow that was not added is a finding.
         */
        public Builder types(String... names) {
            request = request.with("types", List.of(names));
            return this;
        }

        /** Replays at most this many runs of each shape of history. */
        public Builder sample(int count) {
            request = request.with("sample", Check.atLeast(1, count, "a sample"));
            return this;
        }

        /**
         * Runs the check, and returns its report.
         *
         * @throws Failed if the report has findings
         * @throws FlotillaException if the fleet cannot be read
         */
        public Report verify() {
            Host host = Host.open("client", this);
            try {
                Report report = Request.await(new Request(host, "POST", "/host/check-deploy").body(request)
                        .idempotent().send(DeployCheck::report));
                if (!report.findings().isEmpty()) throw new Failed(report);
                return report;
            } finally {
                host.close();
            }
        }
    }

    /** What the new code would do to a run. */
    public enum Verdict {
        /** The code contradicts the run's history. */
        PAUSES,
        /** The code lacks the run's workflow version. */
        PARKS,
        /** The code starts a call before the end of the run's history. */
        STARTS_NEW_CALL,
        /** The code no longer makes a call that the run has recorded. */
        DROPS_RECORD,
        /** The run's history could not be read. */
        UNREADABLE
    }

    /**
     * A run that the new code would not continue unchanged.
     *
     * @param id its workflow ID
     * @param type the workflow's name
     * @param version the workflow's version
     * @param verdict what would happen
     * @param reason the call or the record that differs
     */
    public record Finding(String id, String type, int version, Verdict verdict, String reason) {}

    /**
     * The result of a check.
     *
     * @param checked the number of runs that were checked
     * @param skipped the number of open runs that were not
     * @param findings the runs that need attention
     * @param text all of this, for people to read
     */
    public record Report(long checked, long skipped, List<Finding> findings, String text) {
        @Override
        public String toString() {
            return text;
        }
    }

    /** The check has findings. The message is the report's text. */
    public static final class Failed extends AssertionError {
        private static final long serialVersionUID = 1;

        private final transient Report report;

        private Failed(Report report) {
            super(report.text());
            this.report = report;
        }

        /** Returns the report with its findings. */
        public Report report() {
            return report;
        }
    }

    private DeployCheck() {}

    /** Returns a new builder. */
    public static Builder builder() {
        return new Builder();
    }

    private static Report report(Json json) {
        return new Report(json.get("checked").asLong(), json.get("skipped").asLong(),
                json.get("findings").elements().stream().map(DeployCheck::finding).toList(),
                json.get("report").asText());
    }

    private static Finding finding(Json json) {
        return new Finding(json.get("id").asText(), json.get("type").asText(), (int) json.get("version").asLong(),
                Names.parse(Verdict.class, json.get("verdict").asText()), json.get("reason").asText());
    }
}
