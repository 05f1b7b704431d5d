package flotilla

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Every escape is matched, so that an escaped backslash starts none. The group is half of a surrogate pair.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f])|\\.`)

// depthWithin leaves some of the engine's 128 levels for the documents around an error. An error with only a share of
// the size lies inside another one.
func depthWithin(sizeMax int) int {
	if sizeMax < causeSizeMax {
		return 110
	}
	return 121
}

// isStorable reports whether the engine's parser, which is stricter than encoding/json, accepts a document.
func isStorable(data []byte, depthMax int) bool {
	for _, escape := range escapes.FindAllSubmatch(data, -1) {
		if escape[1] != nil {
			return false
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return utf8.Valid(data) && isNextStorable(decoder, depthMax)
}

func isNextStorable(decoder *json.Decoder, depthMax int) bool {
	token, err := decoder.Token()
	switch token := token.(type) {
	case json.Number:
		_, notSigned := token.Int64()
		_, notUnsigned := strconv.ParseUint(string(token), 10, 64)
		rounded, err := token.Float64()
		return notSigned == nil || notUnsigned == nil ||
			err == nil && (strings.ContainsAny(string(token), ".eE") || hasDigits(rounded, string(token)))
	case json.Delim:
		for keys := map[json.Token]bool{}; decoder.More(); {
			if token == '{' {
				key, err := decoder.Token()
				if err != nil || keys[key] {
					return false
				}
				keys[key] = true
			}
			if depthMax == 0 || !isNextStorable(decoder, depthMax-1) {
				return false
			}
		}
		_, err = decoder.Token()
	}
	return err == nil
}
