package flotillatest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/internal/hook"
)

// ErrMismatch is wrapped by the error for code that does not repeat a history.
var ErrMismatch = errors.New("the code does not repeat the history")

// Replay checks that the given workflows still repeat a history from Client.ExportHistory or from
// `flotilla workflow history ID --json`. No step runs.
//
// On a system other than Linux, the error matches flotilla.ErrUnsupportedSystem.
func Replay(history []byte, workflows ...flotilla.Definition) error {
	replayer, err := openReplayer(workflows)
	if err != nil {
		return err
	}
	defer replayer.Close()
	return replay(replayer, history)
}

func openReplayer(workflows []flotilla.Definition) (*flotilla.Client, error) {
	return open(context.Background(), flotilla.Config{Log: func(flotilla.LogRecord) {}}, object{"role": "replay"}, workflows)
}

func replay(replayer *flotilla.Client, history []byte) error {
	var recorded struct {
		Workflow struct {
			Run, Status string
			Failure     struct{ Type, Message string }
		}
	}
	if json.Unmarshal(history, &recorded) == nil && recorded.Workflow.Status == "failed" {
		hook.NoteFailedRun(replayer, recorded.Workflow.Run, recorded.Workflow.Failure.Type, recorded.Workflow.Failure.Message)
	}
	var verdict struct{ Mismatch *string }
	if err := replayer.Request(context.Background(), "POST", "/host/replay", json.RawMessage(history), &verdict); err != nil {
		return err
	}
	if verdict.Mismatch != nil {
		return fmt.Errorf("%w: %s", ErrMismatch, *verdict.Mismatch)
	}
	return nil
}

// ReplayAll replays every run of the simulation's workflows, and returns the first error. The end of the test calls it.
func (s *Simulation) ReplayAll() error {
	ctx := context.Background()
	known := map[string]bool{}
	for _, definition := range s.definitions {
		known[fmt.Sprint(definition.Name(), "@", definition.Version())] = true
	}
	replayer, err := openReplayer(s.definitions)
	if err != nil {
		return err
	}
	defer replayer.Close()
	if err := s.List(ctx, flotilla.Filter{}, func(run flotilla.RunInfo) error {
		if !known[fmt.Sprint(run.Type, "@", run.Version)] {
			return nil
		}
		history, err := s.ExportHistory(ctx, run.ID)
		if err == nil {
			err = replay(replayer, history)
		}
		if err != nil {
			return fmt.Errorf("run %q: %w", run.ID, err)
		}
		return nil
	}); err != nil {
		return fmt.Errorf("replaying all runs: %w", err)
	}
	return nil
}
