package flotilla

import "testing"

func TestEachSymptomOfAnExitIsFoundBySubstringSearch(t *testing.T) {
	for _, group := range []patterns{doubtfulText, signalText} {
		for _, pattern := range group {
			if prefix, _ := pattern.LiteralPrefix(); prefix == "" {
				t.Errorf("%s does not begin with a literal", pattern)
			}
		}
	}
}
