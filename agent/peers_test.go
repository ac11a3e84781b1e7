package agent_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// The requests have no body, so a handler may reply or reject them, but must exist.
func TestEveryMethodHasAHandler(t *testing.T) {
	server := agenttest.Start(t)
	agenttest.Eventually(t, "the server port serves RPCs", func() error {
		return server.CallSelf(t.Context(), method.Stats.Request(), func(rpc.Reply) error { return nil })
	})
	handled := func(m method.Method) bool {
		replied := false
		err := server.CallSelf(t.Context(), m.Request(), func(rpc.Reply) error {
			replied = true
			return errors.New("one reply is enough")
		})
		if _, rejected := errors.AsType[*mvcc.Error](err); !replied && !rejected {
			t.Errorf("RPC %#x got no response: %v", m.Number, err)
		}
		return err == nil || !strings.Contains(err.Error(), "needs a newer Muster")
	}
	for _, m := range method.All {
		if !handled(m) {
			t.Errorf("RPC %#x has no handler; add it to the table in peers.go", m.Number)
		}
	}
	if undeclared := (method.Method{Number: 0xFF}); handled(undeclared) {
		t.Errorf("RPC %#x has a handler but no declaration", undeclared.Number)
	}
}
