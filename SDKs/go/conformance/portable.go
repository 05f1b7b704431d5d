package main

import (
	"fmt"
	"math"
	"reflect"
	"time"

	"flotilla.example/flotilla"
)

// portable is the table of docs/reference/values.md.
type portable struct {
	Duration flotilla.Duration `json:"duration"`
	Time     time.Time         `json:"time"`
	Date     string            `json:"date"`
	Decimal  string            `json:"decimal"`
	Bytes    []byte            `json:"bytes"`
	Integer  int64             `json:"integer"`
	List     []string          `json:"list"`
	Map      map[string]int    `json:"map"`
	Nothing  *string           `json:"nothing"`
}

var table = portable{
	flotilla.Duration(90_500 * time.Millisecond), time.Date(2030, 1, 2, 3, 4, 5, 123_456_000, time.UTC), "2030-01-02",
	"12345678901234567.800", []byte{0, 251, 255}, math.MaxInt64, []string{}, map[string]int{}, nil,
}

func (p portable) isTable() bool {
	p.Time = p.Time.UTC()
	return reflect.DeepEqual(p, table)
}

var portableGo = flotilla.NewWorkflow("portable_go", 1, func(_ *flotilla.Context, given portable) (portable, error) {
	if !given.isTable() {
		return given, fmt.Errorf("got %#v", given)
	}
	return table, nil
})

var sendPortableGo = flotilla.NewWorkflow("send_portable_go", 1, func(w *flotilla.Context, child string) (bool, error) {
	back, err := flotilla.NewWorkflow[portable, portable](child, 1, nil).RunChild(w, table)
	return back.isTable(), err
})
