package agenttest

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// labelName is the key of the pprof label that identifies an agent's goroutines. A goroutine
// inherits the labels of the goroutine that started it, so the label distinguishes an agent's
// goroutines from those of other agents and tests.
const labelName = "agenttest"

// started counts agents, to give each a label of its own.
var started atomic.Int64

// inLabelled calls fn in a goroutine with a new label, and returns the label.
func inLabelled(fn func()) (label string) {
	label = fmt.Sprintf("agent-%d.", started.Add(1))
	go pprof.Do(context.Background(), pprof.Labels(labelName, label), func(context.Context) { fn() })
	return label
}

// labelled returns the stack traces of the goroutines that have the label, or "" if there are none.
func labelled(label string) string {
	var profile bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
		return err.Error()
	}
	var found []string
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, fmt.Sprintf("%q:%q", labelName, label)) {
			found = append(found, stack)
		}
	}
	return strings.Join(found, "\n\n")
}

// anyLabelled reports whether a goroutine has a label. It searches the binary profile, which is
// cheaper to produce than the text that labelled returns.
func anyLabelled(label string) (bool, error) {
	var compressed bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&compressed, 0); err != nil {
		return false, err
	}
	r, err := gzip.NewReader(&compressed)
	if err != nil {
		return false, err
	}
	profile, err := io.ReadAll(r)
	return bytes.Contains(profile, []byte(label)), err
}

// awaitGoroutines fails the test if goroutines with a label do not end. Some outlive the agent's Run
// briefly, such as those of closed connections.
func awaitGoroutines(t testing.TB, label string) {
	t.Helper()
	limit := time.NewTimer(stopTimeout)
	defer limit.Stop()
	again := time.NewTicker(pollInterval) // poll, because Go cannot wait for a goroutine to exit
	defer again.Stop()
	for {
		if left, err := anyLabelled(label); err != nil {
			t.Errorf("cannot list the goroutines: %v", err)
			return
		} else if !left {
			return
		}
		select {
		case <-again.C:
		case <-limit.C:
			t.Errorf("the agent leaked goroutines:\n%s", labelled(label))
			return
		}
	}
}
