package flotilla

// finishIfDeferred makes a call that is safe to repeat, and treats it as performStep treats a step. Probes know the call
// by its name.
func (w *Context) finishIfDeferred(name string, perform func() ([]byte, error)) error {
	b, err := w.callerOf(name)
	if err != nil {
		return err
	}
	b.settleHearing()
	hadHeard, waits := b.hasHeard, b.waits
	_, err = perform()
	b.waits[0].step = name
	own, isOwn := err.(*Error)
	wasInterrupted := isOwn && own.Code == ErrCancelled && b.hasHeard && !hadHeard
	if !wasInterrupted || !w.execution.isDeferred(name, waits) {
		return err
	}
	// A probe may have failed in an earlier execution.
	if isPatched, _ := Patched(w, cleanupPatch); !isPatched {
		return err
	}
	// The branch's own code has not seen the cancellation, so its next call gets it.
	defer func() { b.hasHeard = false }()
	_, err = perform()
	b.waits[0].step = name
	return err
}
