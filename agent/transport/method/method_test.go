package method

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// These lists name the methods that agents other than this cluster's servers may call. Before you
// add a method, make sure that its handler checks the token, or returns nothing that needs one.
var (
	openToClientAgents = []Method{Committed, Keepalive, Report, Relay, Subscribe, Resubscribe, Differences, ListDifferences, ConsumerReport, Witness, FindOriginal}
	openToEveryone     = []Method{
		Stats, OperatorRead, OperatorChange, Save, Upload, Restore, RestoreTarget, Status, Examine, Probe, FireEvent,
		Datacenters, Coordinates, Keyring, DryRestore, Consumers, Recheck,
	}
)

func TestEveryDeclaration(t *testing.T) {
	source, err := os.ReadFile("method.go")
	if n := strings.Count(string(source), "= Method{"); err != nil || n != len(All) {
		t.Errorf("All lists %d of %d declarations: %v", len(All), n, err)
	}
	undeclared := Method{0xEE, Read, Servers}
	for i, m := range append(slices.Clone(All), undeclared) {
		if m.Number < First || m.Kind < Read || m.Kind > Change || m.Callers&Servers == 0 {
			t.Errorf("%+v is incomplete", m)
		}
		for _, other := range All[:i] {
			if other.Number == m.Number && (other.Kind == m.Kind || other.Callers != m.Callers) {
				t.Errorf("%+v conflicts with %+v", m, other)
			}
		}
		allowed := func(r rpc.QueryRequest) bool {
			r.Query = m.Request()
			return Authorize(&r) == nil
		}
		remote := slices.Contains(openToEveryone, m)
		client := remote || slices.Contains(openToClientAgents, m)
		if !allowed(rpc.QueryRequest{}) || allowed(rpc.QueryRequest{Client: true}) != client || allowed(rpc.QueryRequest{Remote: true}) != remote {
			t.Errorf("RPC %#x: the lists in this file allow client agents: %t, other datacenters: %t; the declaration differs", m.Number, client, remote)
		}
	}
}

func TestRetry(t *testing.T) {
	for err, want := range map[error][]Kind{
		nil:                                  nil,
		io.EOF:                               {Read, Stream},
		&mvcc.Error{Code: mvcc.NoLeader}:     {Read, Stream, Change, Command},
		&mvcc.Error{Code: mvcc.ShuttingDown}: {Read, Stream, Command},
		&mvcc.Error{Code: mvcc.Timeout}:      nil,
		&mvcc.Error{Code: mvcc.Denied}:       nil,
	} {
		for kind := Read; kind <= Command; kind++ {
			if kind.Retry(err) != slices.Contains(want, kind) {
				t.Errorf("kind %d after %#v: got %t", kind, err, kind.Retry(err))
			}
		}
	}
}

func TestFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tried []string
		succeedAt, progress := 3, 0
		f := Failover{
			Hold:    For(7 * time.Second),
			Servers: func() ([]string, error) { return []string{"a", "b"}, nil },
			Try: func(id string) (bool, error) {
				if tried = append(tried, id); len(tried) == succeedAt {
					return false, nil
				}
				return true, io.EOF
			},
			Progress: func() bool { return len(tried) == progress },
			GiveUp:   func(last error) error { return fmt.Errorf("gave up: %w", last) },
		}
		run := func(ctx context.Context, want error, least, most time.Duration) {
			t.Helper()
			began := time.Now()
			tried = nil
			if err, took := f.Run(ctx), time.Since(began); !errors.Is(err, want) || took < least || took > most || len(tried) > 120 {
				t.Errorf("got %v after %v and %d attempts, want %v", err, took, len(tried), want)
			}
		}
		run(t.Context(), nil, minDelay, minDelay)
		succeedAt = 0
		run(t.Context(), io.EOF, f.Hold(), f.Hold()+maxDelay)
		progress = 40
		run(t.Context(), io.EOF, f.Hold()+time.Second, 2*f.Hold())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		run(ctx, context.DeadlineExceeded, time.Second, time.Second)
		f.Progress, f.Servers = nil, func() ([]string, error) { return nil, io.ErrClosedPipe }
		run(t.Context(), io.ErrClosedPipe, f.Hold(), f.Hold()+maxDelay)
	})
}

func TestReleasedNumbers(t *testing.T) {
	for number, m := range map[byte]Method{
		0xE0: Committed, 0xE1: Stats, 0xE2: Admit, 0xE3: Keepalive, 0xE4: OperatorChange,
		0xE5: Save, 0xE6: Upload, 0xE7: Restore, 0xE8: State, 0xE9: Status,
		0xEA: Bootstrap, 0xEF: Relay, 0xF0: Probe, 0xF1: FireEvent,
		0xF2: Datacenters, 0xF4: Coordinates, 0xF5: Keyring,
	} {
		if m.Number != number {
			t.Errorf("the released RPC %#x has the number %#x", number, m.Number)
		}
	}
}
