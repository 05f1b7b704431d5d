package flotilla

import "context"

// SentUpdate refers to an update whose reply has type O.
type SentUpdate[O any] struct {
	// ID identifies the update within its run, for Update.Attach.
	ID               string
	name, workflowID string
	client           *Client
}

// Send sends the update, and waits for the reply. If ctx ends first, the update stays pending. Options: ID, WithHeaders.
func (u Update[I, O]) Send(ctx context.Context, c Caller, id string, input I, opts ...Option) (output O, err error) {
	o, err := collect("Send", "ID, WithHeaders", opts)
	if err != nil {
		return output, err
	}
	o.set("input", inputOf(c, u.name, input))
	return outgoing(ctx, c, CallUpdate, u.name, id, &o, func(ctx context.Context) (O, error) {
		return u.Attach(c, id, "").output(c.client().await(ctx, "POST", runPath(id, "updates", u.name), &o))
	})
}

// Start sends the update, and returns when it is durable. It fails with ErrRejected if the update is rejected by then.
// Result may still report a rejection, also by a validator.
//
// Options: ID, WithHeaders.
func (u Update[I, O]) Start(ctx context.Context, c Caller, id string, input I, opts ...Option) (*SentUpdate[O], error) {
	o, err := collect("Start", "ID, WithHeaders", opts)
	if err != nil {
		return nil, err
	}
	o.set("input", inputOf(c, u.name, input))
	return outgoing(ctx, c, CallUpdate, u.name, id, &o, func(ctx context.Context) (*SentUpdate[O], error) {
		reply, err := exchange[conclusion](ctx, c, "POST", runPath(id, "updates", u.name)+"?wait=0s", o.members)
		sent := u.Attach(c, id, reply.ID)
		if err = sent.failure(reply, err); err != nil {
			return nil, err
		}
		return sent, nil
	})
}

// Attach refers to an update that was sent earlier to the run with this ID. It sends no request.
func (u Update[I, O]) Attach(c Caller, id, updateID string) *SentUpdate[O] {
	return &SentUpdate[O]{ID: updateID, name: u.name, workflowID: id, client: c.client()}
}

// Result waits for the reply. It fails with ErrRejected, or with ErrNotFound for an unknown update. If ctx ends first,
// the update stays pending.
func (s *SentUpdate[O]) Result(ctx context.Context) (O, error) {
	target := withQuery(runPath(s.workflowID, "updates", s.name), object{"updateId": s.ID})
	return s.output(s.client.await(ctx, "GET", target, &options{}))
}

func (s *SentUpdate[O]) output(reply conclusion, err error) (output O, _ error) {
	if err = s.failure(reply, err); err != nil {
		return output, err
	}
	return decodeAs[O](reply.Output, ErrUndecodableResult, "the reply to '"+s.name+"'")
}

func (s *SentUpdate[O]) failure(reply conclusion, err error) error {
	if err != nil || reply.Status != "rejected" {
		return err
	}
	return s.client.session.warnOfForeign(
		failedWith(ErrRejected, reply.Failure, "workflow '"+s.workflowID+"' rejected '"+s.name+"'"))
}
