package flotilla

import (
	"context"
	"encoding/json"

	"flotilla.example/flotilla/internal/wire"
)

// Service is long-running code whose instances the fleet places, restarts and rolls out according to a blueprint.
type Service struct {
	typeKey
	code func(context.Context, *Instance) error
}

// NewService defines a service. The code calls Ready when it can serve, and returns when ctx is cancelled. If it
// returns earlier or panics, the instance is restarted.
func NewService(name string, version int, code func(ctx context.Context, instance *Instance) error) *Service {
	return &Service{typeKey{name, version}, code}
}

func (s *Service) addTo(c *catalog) error {
	if s.code == nil {
		return newError(ErrInvalidConfiguration, "service '%s' has no function", s.name)
	}
	c.lists["services"] = append(c.lists["services"], s.json())
	c.services[s.typeKey] = s
	return nil
}

func (s *Service) serve(w *work) error {
	instance := &Instance{work: w}
	if err := json.Unmarshal(w.frame.Options, instance); err != nil {
		return err
	}
	return s.code(w.ctx, instance)
}

// Instance is a running instance of a service.
type Instance struct {
	// Number identifies the instance within its service, and Node is the ID of the node that runs it.
	Number, Node uint64
	// Host is the name or address under which other nodes reach this one.
	Host string

	work *work
}

// Endpoint is the address of a ready instance.
type Endpoint struct {
	Instance, Node uint64
	Address        string
}

// Ready reports that the instance serves at an address, which may be empty.
func (i *Instance) Ready(address string) error {
	_, err := i.work.call(wire.Frame{Kind: wire.ServiceReady, Name: address})
	return err
}

// Endpoints returns the ready instances of a service.
func (i *Instance) Endpoints(service string) ([]Endpoint, error) {
	payload, err := i.work.call(wire.Frame{Kind: wire.Endpoints, Name: service})
	if err != nil {
		return nil, err
	}
	return decodeAs[[]Endpoint](payload, ErrProtocolError, "the endpoints")
}

// Report counts a request's outcome. A rollout is undone if too many fail.
func (i *Instance) Report(succeeded bool) { i.note(wire.Report, object{"succeeded": succeeded}, "") }

// ReportLoad reports the instance's load for autoscaling. A value that is not finite is ignored.
func (i *Instance) ReportLoad(load float64) { i.note(wire.Report, object{"load": load}, "") }

// Log adds a line to the service's log.
func (i *Instance) Log(level Level, text string) {
	i.note(wire.ServiceLog, object{"level": level.String()}, cut(text, messageSizeMax))
}

func (i *Instance) note(kind wire.Kind, members object, text string) {
	if options, err := json.Marshal(members); err == nil && !i.work.isAnswered.Load() {
		i.work.session.conn.Send(wire.Frame{Kind: kind, Scope: i.work.frame.Call, Options: options, Payload: []byte(text)})
	}
}
