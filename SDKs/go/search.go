package flotilla

import (
	"context"
	"strings"
	"time"
)

// Search is a Filter with further conditions, all of which a run must match. Create it with Client.Search. Each
// condition returns a copy, and replaces an earlier one of its kind and name. An empty text or a zero time makes List and
// Count fail with ErrInvalidInput.
type Search struct {
	client *Client
	query  object
	err    error
}

// Search begins a search among the runs that match a filter.
func (c *Client) Search(filter Filter) Search { return Search{client: c, query: filter.parameters()} }

// FinishedFrom matches runs that finished at or after a time.
func (s Search) FinishedFrom(t time.Time) Search { return s.with("finishedFrom", t, t.IsZero()) }

// FinishedBefore matches runs that finished before a time.
func (s Search) FinishedBefore(t time.Time) Search { return s.with("finishedBefore", t, t.IsZero()) }

// Parent matches the children of the workflow with this ID.
func (s Search) Parent(id string) Search { return s.with("parent", id, id == "") }

// QueueKey matches runs that were started in a queue with this StartOptions.Key.
func (s Search) QueueKey(key string) Search { return s.with("queueKey", key, key == "") }

// AttributePrefix matches runs with an attribute that begins with a prefix.
func (s Search) AttributePrefix(name, prefix string) Search {
	return s.withAttribute("attributePrefix", name, prefix)
}

// AttributeFrom matches runs with an attribute that is at least a bound. A bound that is a decimal number matches only
// numbers, by their value. Any other bound compares the bytes of texts.
func (s Search) AttributeFrom(name, bound string) Search {
	return s.withAttribute("attributeFrom", name, bound)
}

// AttributeBefore matches runs with an attribute that is below a bound. It compares as AttributeFrom does.
func (s Search) AttributeBefore(name, bound string) Search {
	return s.withAttribute("attributeBefore", name, bound)
}

// List visits the runs that match, as Client.List does.
func (s Search) List(ctx context.Context, visit func(RunInfo) error) error {
	if s.err != nil {
		return s.err
	}
	// visitPages keeps its position in the query.
	return visitPages(ctx, s.client, path("workflows"), withEntry[any](s.query, "after", ""), "workflows", visit)
}

// Count returns the number of matching runs for each status.
func (s Search) Count(ctx context.Context) (map[string]int, error) {
	if s.err != nil {
		return nil, s.err
	}
	reply, err := get[struct {
		ByStatus    map[string]int
		Unavailable []string
	}](ctx, s.client, withQuery(path("workflow-count"), s.query))
	if err != nil {
		return nil, err
	}
	return reply.ByStatus, partial(reply.Unavailable)
}

func (s Search) with(parameter string, value any, isEmpty bool) Search {
	if isEmpty {
		s.err = newError(ErrInvalidInput, "the condition %s has an empty value", parameter)
	}
	s.query = withEntry[any](s.query, parameter, value)
	return s
}

func (s Search) withAttribute(parameter, name, value string) Search {
	if name == "" || strings.Contains(name, "=") {
		s.err = newError(ErrInvalidInput, "the condition %s needs a name without '=', not %q", parameter, name)
	}
	others, _ := s.query[parameter].(map[string]string)
	return s.with(parameter, withEntry(others, name, value), value == "")
}

// withEntry returns a copy of a map in which one entry is set.
func withEntry[V any](entries map[string]V, name string, value V) map[string]V {
	copied := make(map[string]V, len(entries)+1)
	for key, other := range entries {
		copied[key] = other
	}
	copied[name] = value
	return copied
}
