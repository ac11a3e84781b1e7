package snapshots

import (
	"context"
	"testing"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/api/apitype"
)

func TestOptionsReachTheLeader(t *testing.T) {
	for _, sent := range []apitype.RestoreOptions{{}, {ReviveTokens: true}, {DiscardStores: true, DiscardRegistrations: true, ReviveTokens: true}} {
		var name string
		var got apitype.RestoreOptions
		err := requestRestore(t.Context(), func(_ context.Context, _ method.Method, body []byte) error {
			name, got = parseRestore(string(body))
			return nil
		}, "upload", request{RestoreOptions: sent})
		if err != nil || name != "upload" || got != sent {
			t.Errorf("%+v: the leader got %q and %+v, %v", sent, name, got, err)
		}
	}
}
