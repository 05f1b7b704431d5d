// Package flotillatest runs workflows on a simulated fleet, replays recorded histories, and checks new
// code against the open runs of a live fleet.
//
// A simulation needs no disk and no port. Waiting for a result skips virtual time to the next deadline, so a sleep of
// a month takes milliseconds. Steps run for real.
package flotillatest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/internal/hook"
)

type object = map[string]any

// Options configures a simulation.
type Options struct {
	// Seed selects the order of events (default: 1). It repeats a test only if the steps do no real I/O.
	Seed int64
	// Nodes is the size of the fleet (default: 3). Nodes are numbered from 1.
	Nodes int
	// ManualTime keeps a wait for a result from skipping time.
	ManualTime bool
	// ReplayAlways replays each run after each of its records.
	ReplayAlways bool
	// NoFinalReplay leaves out the replay of all runs at the end of the test.
	NoFinalReplay bool
	// Log takes the log records of level info and above. By default, warnings and errors go to the test's log.
	Log func(flotilla.LogRecord)
}

// Simulation is a simulated fleet and a client of it. Its own methods fail the test if they cannot do their job, so
// call them from the test's goroutine.
type Simulation struct {
	*flotilla.Client
	t           testing.TB
	definitions []flotilla.Definition
}

// New starts a simulation that ends with the test. Every run is then replayed, and the test fails if the code does
// not repeat its history. That finds clocks and random numbers that change a function's calls or its output.
//
// A loop over a Go map can pass, although a replay gives its steps each other's results: steps of one name are matched
// by position, and closures have no arguments to compare. Give such steps a flotilla.Key, or sort the keys.
//
// On a system other than Linux, New skips the test.
func New(t testing.TB, options Options, definitions ...flotilla.Definition) *Simulation {
	t.Helper()
	if options.Seed == 0 {
		options.Seed = 1
	}
	hello := object{"role": "simulation", "seed": options.Seed, "skipsTime": !options.ManualTime}
	if options.Nodes != 0 {
		hello["nodes"] = options.Nodes
	}
	config := flotilla.Config{Log: options.Log, ReplayAlways: options.ReplayAlways}
	log := &testLog{t: t}
	if config.Log == nil {
		config.Log, config.LogLevel = log.write, flotilla.LevelWarning
	}
	client, err := open(context.Background(), config, hello, definitions)
	if errors.Is(err, flotilla.ErrUnsupportedSystem) {
		t.Skipf("cannot start the simulation: %v", err)
	}
	if err != nil {
		t.Fatalf("cannot start the simulation: %v", err)
	}
	s := &Simulation{client, t, definitions}
	t.Cleanup(func() {
		defer log.close()
		if !t.Failed() && !options.NoFinalReplay {
			if err := s.ReplayAll(); err != nil {
				t.Error(err)
			}
		}
		if err := client.Close(); err != nil {
			t.Errorf("the simulation has failed: %v", err)
		}
		if t.Failed() {
			t.Logf("the simulation's seed was %d", options.Seed)
		}
	})
	return s
}

func open(ctx context.Context, config flotilla.Config, hello object, definitions []flotilla.Definition) (*flotilla.Client, error) {
	config, definitions = withInterceptors(config, definitions)
	client, err := hook.Open(ctx, config, hello, definitions)
	if err != nil {
		return nil, err
	}
	return client.(*flotilla.Client), nil
}

func (s *Simulation) perform(action string, body object, result any) {
	s.t.Helper()
	if err := s.Request(context.Background(), "POST", "/host/simulation/"+action, body, result); err != nil {
		s.t.Fatalf("simulation: %s: %v", action, err)
	}
}

func duration(d time.Duration) object { return object{"duration": fmt.Sprint(d.Milliseconds(), "ms")} }

// Skip moves all clocks forward at once.
func (s *Simulation) Skip(d time.Duration) {
	s.t.Helper()
	s.perform("skip", duration(d), nil)
}

// Advance simulates every moment of a period, with its heartbeats and elections.
func (s *Simulation) Advance(d time.Duration) {
	s.t.Helper()
	s.perform("advance", duration(d), nil)
}

// Crash kills a node.
func (s *Simulation) Crash(node int) {
	s.t.Helper()
	s.perform("crash", object{"node": node}, nil)
}

// CutPower kills a node, which also loses the writes that it had not synced.
func (s *Simulation) CutPower(node int) {
	s.t.Helper()
	s.perform("crash", object{"node": node, "powerLoss": true}, nil)
}

// Stop stops a node gracefully.
func (s *Simulation) Stop(node int) {
	s.t.Helper()
	s.perform("stop", object{"node": node}, nil)
}

// Restart starts a node that is down. To simulate a deployment, name some of the simulation's workflows.
func (s *Simulation) Restart(node int, workflows ...flotilla.Definition) {
	s.t.Helper()
	s.perform("restart", object{"node": node, "workflows": s.types(workflows)}, nil)
}

// AddNode adds a node with the named workflows, or with all of them, and returns its number.
func (s *Simulation) AddNode(workflows ...flotilla.Definition) int {
	s.t.Helper()
	var added struct{ Node int }
	s.perform("addNode", object{"workflows": s.types(workflows)}, &added)
	return added.Node
}

func (s *Simulation) types(definitions []flotilla.Definition) (list []object) {
	s.t.Helper()
	_, definitions = withInterceptors(flotilla.Config{}, definitions)
	for _, definition := range definitions {
		for _, own := range s.definitions {
			given, known := hook.Source(definition), hook.Source(own)
			if given == "" || known == "" || own == definition || own.Name() != definition.Name() || own.Version() != definition.Version() {
				continue
			}
			report := s.t.Error
			if given == known {
				// A factory may have made the same workflow twice.
				report = s.t.Log
			}
			report("a simulation cannot swap the code of '" + own.Name() + "'; test a change with Replay")
		}
		list = append(list, object{"name": definition.Name(), "version": definition.Version()})
	}
	return list
}

// Partition cuts the network between two groups of nodes.
func (s *Simulation) Partition(side, other []int) {
	s.t.Helper()
	s.perform("partition", object{"side": side, "other": other}, nil)
}

// Heal ends all partitions.
func (s *Simulation) Heal() {
	s.t.Helper()
	s.perform("heal", object{}, nil)
}

// Fault says how a step fails.
type Fault struct {
	// WorkflowID limits the fault to one run.
	WorkflowID string
	// Times is the number of attempts that fail (default: 1).
	Times int
	// AfterEffect runs the step's code first, as if its response was lost.
	AfterEffect bool
	// Err is the step's error (default: one of type InjectedFailure).
	Err error
}

// FailStep makes the next attempts of the named step fail.
func (s *Simulation) FailStep(name string, fault Fault) {
	s.t.Helper()
	body := object{"step": name, "afterEffect": fault.AfterEffect}
	if fault.WorkflowID != "" {
		body["workflowId"] = fault.WorkflowID
	}
	if fault.Times != 0 {
		body["times"] = fault.Times
	}
	if fault.Err != nil {
		body["error"] = json.RawMessage(hook.DescribeError(fault.Err))
	}
	s.perform("failStep", body, nil)
}

// State describes a simulation.
type State struct {
	// Nodes lists all nodes, and Running those that are up.
	Nodes, Running []int
	// Now is the virtual time.
	Now time.Time
	// Log lists the simulation's recent events.
	Log string
}

// State returns the simulation's state.
func (s *Simulation) State() (state State) {
	s.t.Helper()
	s.perform("state", object{}, &state)
	return state
}
