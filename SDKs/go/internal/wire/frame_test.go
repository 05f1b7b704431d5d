package wire

import (
	"reflect"
	"testing"
)

func TestFramesSurviveEverySplitOfTheStream(t *testing.T) {
	frame := Frame{Step, Heard, 1, 2, 1 << 40, "name", []byte("{}"), []byte("payload")}
	stream := frame.Append(frame.Append(nil))
	for split := range stream {
		var reader Reader
		var got []Frame
		for _, part := range [][]byte{stream[:split], stream[split:]} {
			buffer := append([]byte{}, part...)
			if err := reader.Feed(buffer, func(f Frame) { got = append(got, f) }); err != nil {
				t.Fatal(err)
			}
			copy(buffer, make([]byte, len(buffer)))
		}
		if !reflect.DeepEqual(got, []Frame{frame, frame}) {
			t.Fatalf("split at %d: %v", split, got)
		}
	}
}

func TestAFrameSmallerThanItsPartsIsAnError(t *testing.T) {
	if err := new(Reader).Feed(make([]byte, headerSize), nil); err == nil {
		t.Error("no error")
	}
}
