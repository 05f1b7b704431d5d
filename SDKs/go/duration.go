package flotilla

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// Duration is a time.Duration that other languages can read. Its JSON is a number of seconds, whereas that of
// time.Duration is nanoseconds. It also decodes the ISO 8601 text that Java and pydantic write.
type Duration time.Duration

var (
	secondsPattern = regexp.MustCompile(`^-?\d{1,30}(\.\d{1,30})?([eE][+-]?\d{1,3})?$`)
	isoPattern     = regexp.MustCompile(
		`^"(-?)P(?:(\d{1,9})D)?(?:T(?:(-?\d{1,9})H)?(?:(-?\d{1,12})M)?(?:(-?\d{1,12}(?:\.\d{1,9})?)S)?)?"$`)
)

// String formats it as time.Duration does.
func (d Duration) String() string { return time.Duration(d).String() }

// MarshalJSON returns the seconds, without rounding.
func (d Duration) MarshalJSON() ([]byte, error) {
	text := big.NewRat(int64(d), int64(time.Second)).FloatString(9)
	return []byte(strings.TrimSuffix(strings.TrimRight(text, "0"), ".")), nil
}

// UnmarshalJSON reads seconds or ISO 8601 text, and rounds to nanoseconds.
func (d *Duration) UnmarshalJSON(data []byte) error {
	text, seconds := string(data), new(big.Rat)
	if text == "null" {
		return nil
	}
	if secondsPattern.MatchString(text) {
		seconds.SetString(text)
	} else if parts := isoPattern.FindStringSubmatch(text); parts != nil && strings.Join(parts[2:], "") != "" {
		for i, unit := range []int64{86_400, 3_600, 60, 1} {
			if part, ok := new(big.Rat).SetString(parts[2+i]); ok {
				seconds.Add(seconds, part.Mul(part, big.NewRat(unit, 1)))
			}
		}
		if parts[1] == "-" {
			seconds.Neg(seconds)
		}
	} else {
		return errors.New("a flotilla.Duration is a number of seconds, or ISO 8601 text such as \"PT1M30S\"")
	}
	nanoseconds, _ := new(big.Int).SetString(seconds.Mul(seconds, big.NewRat(int64(time.Second), 1)).FloatString(0), 10)
	if !nanoseconds.IsInt64() {
		return errors.New("a flotilla.Duration holds at most 292 years")
	}
	*d = Duration(nanoseconds.Int64())
	return nil
}
