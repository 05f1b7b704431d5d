package flotilla

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
)

// fieldAnnexes are the members in which Java and Python record fields of an error.
var fieldAnnexes = []string{"$derived", "$baseFields", "$fields", "$added"}

// localized returns the record of a Java or Python error as Go reads it: under the name of its registered class, and
// with its fields at the top. What does not fit is left out with a warning, because earlier versions ignored it.
func (r recordedError) localized() (local recordedError, warnings []string) {
	var members map[string]json.RawMessage
	if !bytes.Contains(r.Value, []byte(`"$`)) || json.Unmarshal(r.Value, &members) != nil {
		return r, nil
	}
	local = r
	entries := named(r.Type, registered())
	if len(entries) == 0 && json.Unmarshal(members["$base"], &local.Type) == nil {
		entries = named(local.Type, registered())
	}
	if len(entries) == 0 {
		return r, nil
	}
	entry := entries[0]
	if entry.sentinel != nil {
		return local, nil
	}
	fits := func(value []byte) bool {
		_, problem := entry.restore(value, nil)
		return problem == nil
	}
	if members["$base"] != nil && members["$value"] != nil && fits(members["$value"]) {
		return recordedError{local.Type, members["$value"]}, nil
	}
	if local.Type != r.Type && !fits(r.Value) {
		return r, []string{"the error '" + r.Type + "' does not decode as '" + local.Type + "', so errors.As will not find it"}
	}
	for _, annex := range fieldAnnexes {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(members[annex], &fields) // Most are absent.
		for name, field := range fields {
			if accepts(entry.declared, name, field) {
				members[name] = field
				local.Value, _ = encode(members, "an error") // Its members are valid JSON.
			} else if name != "" && name[0] != '$' {
				warnings = append(warnings, "the error '"+local.Type+"' comes back without its member '"+cut(name, 200)+
					"'; give it a field of that name and type")
			}
		}
	}
	return local, warnings
}

// accepts reports whether a type has a place for a member.
func accepts(t reflect.Type, name string, value json.RawMessage) bool {
	defer func() { _ = recover() }() // The user's methods may panic.
	alone, _ := encode(object{name: value}, "an error")
	decoder := json.NewDecoder(bytes.NewReader(alone))
	decoder.DisallowUnknownFields()
	return decoder.Decode(reflect.New(t).Interface()) == nil
}

// warnOfForeign logs what a received error has lost, and returns it.
func (s *session) warnOfForeign(err error) error {
	if failed := (*Error)(nil); errors.As(err, &failed) && failed.Failure != nil {
		for _, record := range failed.Failure.records() {
			_, warnings := record.localized()
			for _, warning := range warnings {
				s.warnOnce(warning, warning)
			}
		}
	}
	return err
}
