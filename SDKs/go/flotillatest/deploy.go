package flotillatest

import (
	"context"

	"flotilla.example/flotilla"
)

// DeployOptions configures CheckDeploy.
type DeployOptions struct {
	// Config names the fleet, as for flotilla.Connect. Set its StrictReplay if the fleet's nodes do.
	Config flotilla.Config
	// Types limits the check to these of the given workflows. Without it, a run of a workflow that is not given would
	// park, and is a finding.
	Types []string
	// Sample is the most runs to replay of each shape of history. Zero replays all.
	Sample int
}

// DeployReport is the result of CheckDeploy.
type DeployReport struct {
	// Checked counts the open runs that were replayed, and Skipped those that were not.
	Checked, Skipped int
	Findings         []Finding
	// Text is the report for people to read.
	Text string `json:"report"`
}

// String returns the report's text.
func (r DeployReport) String() string { return r.Text }

// Finding is an open run that the new code would not simply continue.
type Finding struct {
	// ID is the run's workflow ID, and Type and Version identify its workflow.
	ID, Type string
	Version  int
	// Verdict is "pauses", "parks", "startsNewCall", "dropsRecord" or "unreadable".
	Verdict, Reason string
}

// DeployError is the error of a check that has findings. It matches ErrMismatch.
type DeployError struct{ DeployReport }

// Error returns the text of the report.
func (e *DeployError) Error() string { return e.Text }

// Unwrap returns ErrMismatch.
func (e *DeployError) Unwrap() error { return ErrMismatch }

// CheckDeploy replays the open runs of a live fleet against the workflows and objects that you are about to deploy.
// No step runs, and no run changes. If a run would pause, park, start a new call before the end of its history or drop
// a recorded one, the error is a *DeployError.
func CheckDeploy(ctx context.Context, options DeployOptions, definitions ...flotilla.Definition) (DeployReport, error) {
	client, err := open(ctx, options.Config, object{"role": "client"}, definitions)
	if err != nil {
		return DeployReport{}, err
	}
	defer client.Close()
	body := object{}
	if len(options.Types) > 0 {
		body["types"] = options.Types
	}
	if options.Sample != 0 {
		body["sample"] = options.Sample
	}
	var report DeployReport
	if err = client.Request(ctx, "POST", "/host/check-deploy", body, &report); err == nil && len(report.Findings) > 0 {
		err = &DeployError{report}
	}
	return report, err
}
