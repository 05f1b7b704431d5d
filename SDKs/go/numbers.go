package flotilla

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/big"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// A string is matched too, so that the digits inside it are skipped.
var stringOrNumber = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*`)

// unmarshal is json.Unmarshal with two corrections. An integer type takes 1.0, as other languages write it. In an
// empty interface, an integer whose digits a float64 would change becomes a json.Number, as does a decimal that
// exceeds a float64.
func unmarshal(data []byte, target any) error {
	err := unmarshalExactly(data, target)
	if err == nil {
		return nil
	}
	var unfit *json.UnmarshalTypeError
	if errors.As(err, &unfit) && strings.HasPrefix(unfit.Value, "number ") {
		value := reflect.ValueOf(target).Elem()
		value.Set(reflect.Zero(value.Type()))
		return unmarshalExactly(stringOrNumber.ReplaceAllFunc(data, withoutZeroFraction), target)
	}
	return err
}

func withoutZeroFraction(token []byte) []byte {
	// The limits keep a huge exponent from being expanded.
	if token[0] == '"' || len(token) > 64 || !bytes.ContainsAny(token, ".eE") {
		return token
	}
	if rounded, _ := strconv.ParseFloat(string(token), 64); rounded > 1e20 || rounded < -1e20 {
		return token
	} else if rounded == 0 && bytes.ContainsAny(token, "123456789") {
		return token
	}
	if exact, ok := new(big.Rat).SetString(string(token)); ok && exact.IsInt() {
		return []byte(exact.Num().String())
	}
	return token
}

func unmarshalExactly(data []byte, target any) error {
	value := reflect.ValueOf(target)
	if value.Kind() != reflect.Pointer || !hasRunOfDigits(data, 16) || !shapeOf(value.Type()).hasAny {
		return json.Unmarshal(data, target)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err := decoder.Decode(target)
	restoreFloats(value, false)
	return err
}

// hasRunOfDigits counts across a decimal point.
func hasRunOfDigits(data []byte, length int) bool {
	count := 0
	for _, character := range data {
		if character == '.' {
			continue
		}
		if count++; character < '0' || character > '9' {
			count = 0
		} else if count == length {
			return true
		}
	}
	return false
}

// hasDigits reports whether a float64 is encoded as the given integer.
func hasDigits(number float64, integer string) bool {
	return strconv.FormatFloat(number, 'f', -1, 64) == integer
}

// restoreFloats undoes UseNumber for the numbers that a float64 keeps, and for all decimals if it rounds.
func restoreFloats(v reflect.Value, rounds bool) {
	if !v.IsValid() || !shapeOf(v.Type()).hasAny {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		number, ok := v.Interface().(json.Number)
		if !ok {
			restoreFloats(v.Elem(), rounds)
		} else if rounded, err := number.Float64(); err == nil &&
			(strings.ContainsAny(string(number), ".eE") && (rounds || !exceedsFloat(string(number))) ||
				hasDigits(rounded, string(number))) {
			v.Set(reflect.ValueOf(rounded))
		}
	case reflect.Pointer:
		restoreFloats(v.Elem(), rounds)
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len(); i++ {
			restoreFloats(v.Index(i), rounds)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			element := addressable(v.MapIndex(key))
			restoreFloats(element, rounds)
			v.SetMapIndex(key, element)
		}
	case reflect.Struct:
		for i := 0; i < v.NumField(); i++ {
			if isEncoded(v.Type().Field(i)) {
				restoreFloats(v.Field(i), rounds)
			}
		}
	}
}

// decimalsPatch is missing from histories whose function got long decimals in an any as float64.
const decimalsPatch = "flotilla.keep-long-decimals"

// withRecordedRounding rounds the long decimals of such a history, since its later calls may depend on them.
func withRecordedRounding[T any](w *Context, payload []byte, value T) T {
	if t := typeOf[T](); !shapeOf(t).hasAny || converterOf(t) != nil || !hasLongDecimal(payload) {
		return value
	}
	if keeps, err := Patched(w, decimalsPatch); keeps || err != nil {
		return value
	}
	rounded := value // Only this copy escapes to the heap.
	restoreFloats(reflect.ValueOf(&rounded), true)
	return rounded
}

func hasLongDecimal(data []byte) bool {
	if hasRunOfDigits(data, 18) {
		for _, token := range stringOrNumber.FindAll(data, -1) {
			if token[0] != '"' && bytes.ContainsAny(token, ".eE") && exceedsFloat(string(token)) {
				return true
			}
		}
	}
	return false
}

// exceedsFloat reports whether a number has more significant digits than any float64 needs.
func exceedsFloat(number string) bool {
	digits, _, _ := strings.Cut(strings.ToLower(number), "e")
	return len(strings.Trim(strings.Replace(digits, ".", "", 1), "-0")) > 17
}

// compareBigFloats finds what equal JSON hides, since that is the shortest text at each side's own precision. A copy
// that is at least as precise stands for the same decimal, so it is only logged.
func compareBigFloats(a, b *big.Float) difference {
	const text = "a big.Float comes back with 64 bits of precision; use a big.Rat or a string"
	switch differs, isCoarser := a.Cmp(b) != 0, a.Prec() > b.Prec(); {
	case differs && isCoarser:
		return difference{changed, "", text}
	case differs || isCoarser:
		return difference{replaced, "", text}
	}
	return difference{}
}
