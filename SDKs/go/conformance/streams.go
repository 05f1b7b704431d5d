package main

import (
	"context"
	"fmt"
	"strings"

	"flotilla.example/flotilla"
)

var retraction = simple("retraction", func(w *flotilla.Context) (string, error) {
	drafts := flotilla.NewStream[string]("progress")
	answer, err := flotilla.Step(w, "draft", func(ctx context.Context) (string, error) {
		attempt := flotilla.CurrentAttempt(ctx)
		text := fmt.Sprint("draft-", attempt.Number)
		if err := effect(ctx, w, text); err != nil {
			return "", err
		}
		if err := drafts.Emit(attempt, text); err != nil || attempt.Number == 2 {
			return text, err
		}
		return "", &declined{Reason: "busy"}
	}, quickRetry(2))
	if err := firstError(err, drafts.Close(w)); err != nil {
		return "", err
	}
	return end(w, answer)
})

var transcripts = flotilla.NewWorkflow("transcripts", 1, func(w *flotilla.Context, left int) ([]string, error) {
	all, recent := flotilla.NewTranscript[string]("all"), flotilla.NewTranscript[string]("recent")
	if err := all.Append(w, "ask", "wait"); err != nil {
		return nil, err
	}
	turn, err := actAs(w, "turn", fmt.Sprint("turn-", left))
	if err == nil && left == 1 {
		err = recent.Clear(w)
	}
	if err := firstError(err, all.Append(w, turn), recent.Append(w, turn)); err != nil {
		return nil, err
	}
	if left > 0 {
		return nil, flotilla.ContinueAsNew(w, left-1)
	}
	allItems, allErr := all.Read(w)
	recentItems, recentErr := recent.Read(w)
	return []string{strings.Join(allItems, " "), strings.Join(recentItems, " ")}, firstError(allErr, recentErr)
})
