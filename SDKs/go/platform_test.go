package flotilla_test

import (
	"os"
	"runtime"
	"testing"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
	"flotilla.example/flotilla/internal/bundle"
)

func TestOnAnotherSystemOpeningFailsAndSimulationsAreSkipped(t *testing.T) {
	bundle.System = "darwin"
	defer func() { bundle.System = runtime.GOOS }()
	ctx := limited(t)
	for _, err := range []error{
		second(Open(ctx, Config{Memory: true})), second(Connect(ctx, Config{})), second(OpenWorker(ctx, Config{}, "shop")),
		flotillatest.Replay(nil),
	} {
		fails(t, err, ErrUnsupportedSystem, "only on Linux, and this program is built for darwin")
		fails(t, err, ErrInvalidConfiguration, "")
	}
	t.Run("simulation", func(t *testing.T) {
		flotillatest.New(t, flotillatest.Options{})
		t.Error("the test was not skipped")
	})
}

func TestASubprocessThatLacksSystemLibrariesSaysWhatItNeeds(t *testing.T) {
	for script, code := range map[string]Code{"#!/missing/loader\n": ErrInvalidConfiguration, "#!/bin/sh\nexit 127\n": ErrStopped} {
		folder := t.TempDir()
		must(t, os.WriteFile(folder+"/flotilla", []byte(script), 0o700))
		t.Setenv("FLOTILLA_LIBRARY", folder+"/libflotilla.so")
		fails(t, second(Open(limited(t), Config{Memory: true, Subprocess: true})), code, "glibc")
	}
}
