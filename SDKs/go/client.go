package flotilla

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"flotilla.example/flotilla/internal/wire"
)

// longPoll is how long one request waits before it is repeated.
const longPoll = "20s"

// Client sends requests to a fleet. It is safe for concurrent use. While no node is available, requests are retried
// for 30 seconds. One that may have arrived is sent again only if that is safe. Workflow functions must not use it
// outside steps.
type Client struct{ session *session }

// Caller is a *Client, or a type that embeds one, such as *Node and *flotillatest.Simulation.
type Caller interface{ client() *Client }

func (c *Client) client() *Client { return c }

// Request calls any route of the HTTP API, such as ("GET", "/v1/nodes"). The target must be percent-encoded. Unless
// they are nil, body is sent as JSON and the response is decoded into result. A *[]byte gets the response as it is.
func (c *Client) Request(ctx context.Context, method, target string, body, result any) error {
	f := wire.Frame{Kind: wire.Request, Name: method + " " + target}
	if body != nil {
		var err error
		if f.Payload, err = encode(body, "the request"); err != nil {
			return err
		}
	}
	reply, err := c.session.request(ctx, f)
	if err != nil {
		return err
	}
	return unmarshalResponse(reply.Payload, result)
}

func unmarshalResponse(payload []byte, result any) error {
	if raw, ok := result.(*[]byte); ok {
		*raw = payload
	} else if result != nil && len(payload) > 0 {
		if err := unmarshal(payload, result); err != nil {
			return newError(ErrUndecodableResult, "the response cannot be decoded as %T: %v", result, err)
		}
	}
	return nil
}

// send makes a request whose body is the members of o. The reply's Scope is the HTTP status.
func (c *Client) send(ctx context.Context, method, target string, o *options) (f wire.Frame, err error) {
	f = wire.Frame{Kind: wire.Request, Name: method + " " + target}
	if o.members != nil {
		if f.Payload, err = encode(o.members, "the request"); err != nil {
			return f, err
		}
	}
	if o.traceparent != "" {
		f.Options, _ = json.Marshal(object{"traceparent": o.traceparent}) // A string always encodes.
	}
	return c.session.request(ctx, f)
}

func exchange[T any](ctx context.Context, c Caller, method, target string, body object) (result T, err error) {
	reply, err := c.client().send(ctx, method, target, &options{members: body})
	if err == nil {
		err = unmarshalResponse(reply.Payload, &result)
	}
	return result, err
}

func get[T any](ctx context.Context, c Caller, target string) (T, error) {
	return exchange[T](ctx, c, "GET", target, nil)
}

// command makes a request whose response is of no interest.
func (c *Client) command(ctx context.Context, method, target string, body object) error {
	_, err := c.send(ctx, method, target, &options{members: body})
	return err
}

// conclusion is the end of a run, an update or an object call, or the Value of a checkpoint.
type conclusion struct {
	ID, Status, Reason string
	Output, Value      json.RawMessage
	Failure            *Failure
}

// await repeats a request for as long as the answer is 202.
func (c *Client) await(ctx context.Context, method, target string, o *options) (result conclusion, err error) {
	separator := "?"
	if strings.Contains(target, "?") {
		separator = "&"
	}
	for {
		reply, err := c.send(ctx, method, target+separator+"wait="+longPoll, o)
		if err != nil {
			return result, err
		}
		if err = unmarshalResponse(reply.Payload, &result); err != nil || reply.Scope != 202 {
			return result, err
		}
		if method == "POST" {
			// The library has chosen the ID if the caller has not.
			o.set("id", result.ID)
		}
	}
}

// sendAndWait sends an object call.
func (c *Client) sendAndWait(ctx context.Context, target string, input json.Marshaler, opts []Option) (conclusion, error) {
	o, err := collect("this request", "ID", opts)
	if err != nil {
		return conclusion{}, err
	}
	o.set("input", input)
	return c.await(ctx, "POST", target, &o)
}

func path(segments ...string) string {
	target := "/v1"
	for _, segment := range segments {
		target += "/" + url.PathEscape(segment)
	}
	return target
}

func runPath(id string, rest ...string) string {
	return path(append([]string{"workflows", id}, rest...)...)
}

// withQuery adds the parameters that are not zero. A map gives one parameter NAME=VALUE for each of its entries.
func withQuery(target string, parameters object) string {
	given, query := object{}, url.Values{}
	for name, value := range parameters {
		setNonzero(given, name, value)
	}
	for name, value := range given {
		entries, isMap := value.(map[string]string)
		if !isMap {
			query.Add(name, fmt.Sprint(value))
		}
		for key, text := range entries {
			query.Add(name, key+"="+text)
		}
	}
	if len(query) == 0 {
		return target
	}
	return target + "?" + strings.ReplaceAll(query.Encode(), "+", "%20")
}

// Resolve completes an awakeable with a value. Repeating it with the same value has no effect.
func (c *Client) Resolve(ctx context.Context, token string, value any) error {
	return c.command(ctx, "POST", path("awakeables", token), object{"value": checked(c.session, encodeByInterface(value), "the value")})
}

// Reject completes an awakeable with an error. The workflow gets ErrRejected, with the reason in Failure.
func (c *Client) Reject(ctx context.Context, token string, reason error) error {
	if reason == nil {
		return newError(ErrInvalidInput, "Reject needs a reason")
	}
	r := report(reason, false)
	if kept, _ := restore(&Failure{Type: r.Type}); len(r.Value) > 0 && len(kept) == 0 {
		warning := "Reject sends only the name and the message of '" + r.Type + "', so errors.As will not find it; " +
			"reject with a registered sentinel, or resolve with a value"
		c.session.warnOnce(warning, warning)
	}
	return c.command(ctx, "POST", path("awakeables", token), object{"reject": object{"type": r.Type, "message": r.Message}})
}

// Heartbeat reports that the work for an awakeable is still in progress.
func (c *Client) Heartbeat(ctx context.Context, token string) error {
	return c.command(ctx, "POST", path("awakeables", token, "heartbeat"), nil)
}

// Store writes bytes to the fleet's payload store. It works only on a node.
func (c *Client) Store(ctx context.Context, data []byte) (stored StoredPayload, err error) {
	reply, err := c.session.request(ctx, wire.Frame{Kind: wire.Request, Name: "POST /host/payloads", Payload: data})
	if err == nil {
		err = unmarshalResponse(reply.Payload, &stored)
	}
	return stored, err
}

// Load reads bytes from the fleet's payload store. It works only on a node.
func (c *Client) Load(ctx context.Context, stored StoredPayload) (data []byte, err error) {
	err = c.Request(ctx, "POST", "/host/payloads/load", stored, &data)
	return data, err
}
