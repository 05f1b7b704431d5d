package flotilla_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestAnErrorChoosesItsBackoffAndKeepsItsType(t *testing.T) {
	equal(t, RetryAfter(nil, time.Second), nil)
	_, run := simulated(t, func(w *Context) (hours []int, _ error) {
		for _, failure := range []error{
			errSoldOut,
			fmt.Errorf("wrapped: %w", RetryAfter(errSoldOut, 5*time.Hour)),
			RetryAfter(errSoldOut, math.MinInt64),
			RetryAfter(errSoldOut, math.MaxInt64),
			RetryAfter(Permanent(errSoldOut), 5*time.Hour),
		} {
			before, _ := Now(w)
			policy := Retry{Attempts: 2, Delay: time.Hour, MaxDelay: time.Hour, TotalTimeout: 24 * time.Hour}
			fails(t, Do(w, "call", func(context.Context) error { return failure }, policy), errSoldOut, "SoldOut")
			after, _ := Now(w)
			hours = append(hours, int(math.Round(after.Sub(before).Hours())))
		}
		unregistered := func(context.Context) error { return RetryAfter(&time.ParseError{}, 0) }
		fails(t, Do(w, "call", unregistered, Attempts(1)), ErrStepFailed, "time.ParseError")
		return hours, nil
	})
	returns(t, []int{1, 5, 0, 0, 0})(run.Result(limited(t)))
}
