package guides

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"flotilla.example/flotilla"
)

func TestAReaderDiscardsAFailedAttemptAndEndsAtTheClose(t *testing.T) {
	Answer := flotilla.NewStream[string]("answer")
	node, run := start(t, 0, func(w *flotilla.Context, _ int) (string, error) {
		must(flotilla.Step(w, "model", func(ctx context.Context) (int, error) {
			attempt := flotilla.CurrentAttempt(ctx)
			if err := Answer.Emit(attempt, fmt.Sprint("draft ", attempt.Number)); err != nil || attempt.Number == 2 {
				return 0, err
			}
			return 0, ErrCardRefused
		}, flotilla.Retry{Attempts: 2}))
		// snippet: retractions
		// In the workflow, after the step that emits:
		err := Answer.Close(w)
		// end snippet
		return Approval.Receive(must(w, err))
	})
	texts := map[string]string{}
	// snippet: retractions
	// In a client:
	err := Answer.FollowChanges(ctx, node, run.ID, "", func(change flotilla.StreamChange[string]) error {
		if change.IsRetraction {
			delete(texts, change.AttemptID)
		} else {
			texts[change.AttemptID] += change.Value
		}
		return nil
	})
	// end snippet
	equal(t, must(texts, err), map[string]string{"1.2": "draft 2"})
	// snippet: stream_token
	token, err := node.StreamToken(ctx, run.ID, time.Hour)
	// end snippet
	equal(t, strings.HasPrefix(must(token, err).Path, "/v1/workflows/order-17/tokens/"), true)
	equal(t, token.ExpiresAt.IsZero(), false)
}

func TestTheNextExecutionReadsTheTranscript(t *testing.T) {
	_, run := start(t, "how", func(w *flotilla.Context, question string) ([]string, error) {
		// snippet: transcript
		messages := flotilla.NewTranscript[string]("messages")
		if err := messages.Append(w, question); err != nil {
			return nil, err
		}
		conversation, err := messages.Read(w)
		// end snippet
		if len(conversation) == 1 {
			err = flotilla.ContinueAsNew(w, "why")
		}
		return conversation, err
	})
	equal(t, must(run.Result(ctx)), []string{"how", "why"})
}
