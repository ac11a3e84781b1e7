package snapshots

import (
	"context"
	"testing"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/api/apitype"
)

// A leader of release 0.16 does not know the option to revive tokens, and always revives them. It
// must still get the other options.
func TestOptionsReachTheLeader(t *testing.T) {
	all := apitype.RestoreOptions{DiscardStores: true, DiscardRegistrations: true, ReviveTokens: true}
	for _, c := range []struct {
		sent, want apitype.RestoreOptions
		oldLeader  bool
	}{
		{},
		{sent: all, want: all},
		{sent: apitype.RestoreOptions{ReviveTokens: true}, want: apitype.RestoreOptions{ReviveTokens: true}},
		{sent: all, want: apitype.RestoreOptions{DiscardStores: true, DiscardRegistrations: true}, oldLeader: true},
	} {
		var name string
		var got apitype.RestoreOptions
		err := requestRestore(t.Context(), func(_ context.Context, _ method.Method, body []byte) error {
			if name, got = parseRestore(string(body)); c.oldLeader && got.ReviveTokens {
				return errNoUpload
			}
			return nil
		}, "upload", request{RestoreOptions: c.sent})
		if err != nil || name != "upload" || got != c.want {
			t.Errorf("%+v: the leader got %q and %+v, %v", c, name, got, err)
		}
	}
}
