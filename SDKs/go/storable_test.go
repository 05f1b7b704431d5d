package flotilla_test

import (
	"encoding/json"
	"errors"
	"math/big"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

type gatewayReply struct {
	Status int
	Amount *big.Int
	Body   json.RawMessage `json:",omitempty"`
}

func (*gatewayReply) Error() string { return "the gateway has refused" }

func init() { RegisterError[*gatewayReply]("GatewayReply") }

func TestAnErrorLosesOnlyTheFieldThatTheEngineCannotParse(t *testing.T) {
	replies := []*gatewayReply{{502, new(big.Int).Lsh(big.NewInt(1), 70), nil}}
	for _, body := range []string{"\"caf\xe9\"", `[{"a":1,"\u0061":2}]`, `"\ud83d"`, `{"\ude00":1}`, "1e999",
		strings.Repeat("[", 200) + strings.Repeat("]", 200), strings.Repeat("[", 126) + strings.Repeat("]", 126)} {
		replies = append(replies, &gatewayReply{502, nil, json.RawMessage(body)})
	}
	for _, sent := range replies {
		back, logged := carried(t, sent)
		equal(t, back, &gatewayReply{Status: 502})
		equal(t, strings.Count(logged, "cannot be stored"), 1)

		outer, _ := carried(t, &layerError{Layer: "payment", Err: sent})
		equal(t, errors.As(outer, &back), true)
		equal(t, back, &gatewayReply{Status: 502})
	}
}

func TestAnErrorKeepsUnusualJSONThatTheEngineParses(t *testing.T) {
	for _, body := range []string{`["\\ud83d",{"a":{"a":"a"}},18446744073709551615,200000000000000000000000]`,
		strings.Repeat("[", 120) + strings.Repeat("]", 120)} {
		survives(t, func() *gatewayReply { return &gatewayReply{Body: json.RawMessage(body)} })
	}
	back, _ := carried(t, &gatewayReply{Body: json.RawMessage(`"\uD83D\ude00"`)})
	equal(t, string(back.Body), `"😀"`)
}
