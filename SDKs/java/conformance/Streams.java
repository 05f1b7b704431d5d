package conformance;

import static conformance.Support.act;
import static conformance.Support.effect;
import static conformance.Support.quickRetry;
import static conformance.Support.text;

import conformance.Support.Declined;
import flotilla.Definition;
import flotilla.Transcript;
import flotilla.TypeRef;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.util.List;

/** The port of Streams.swift. */
final class Streams {
    static final Definition[] ALL = {
        text("retraction", Streams::retraction),
        Workflow.of("transcripts", 1, TypeRef.of(Integer.class), TypeRef.listOf(String.class), Streams::transcripts),
    };

    private Streams() {}

    static String retraction(WorkflowContext w) {
        String answer = w.step("draft", String.class, quickRetry(2), step -> {
            String text = effect(step, "draft-" + step.attempt());
            step.emit(text);
            if (step.attempt() != 2) throw new Declined("busy");
            return text;
        });
        w.closeStream("progress");
        act(w, "end");
        return answer;
    }

    static List<String> transcripts(int left, WorkflowContext w) {
        Transcript<String> all = w.transcript("all", String.class);
        Transcript<String> recent = w.transcript("recent", String.class);
        all.appendAll(List.of("ask", "wait"));
        String turn = act(w, "turn", "turn-" + left);
        if (left == 1) recent.clear();
        all.append(turn);
        recent.append(turn);
        if (left > 0) return w.continueAsNew(left - 1);
        return List.of(String.join(" ", all.read()), String.join(" ", recent.read()));
    }
}
