package agent

import (
	"net/netip"
	"testing"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
)

func TestLoneServerStartsOnlyIfItNeedsNoOther(t *testing.T) {
	alone, several := []consensus.Peer{{Self: true}}, []consensus.Peer{{Self: true}, {}}
	for name, c := range map[string]struct {
		peers                              []consensus.Peer
		bootstrap, hasKey, hasTLS, refuses bool
	}{
		"a new single server": {bootstrap: true},
		"a joining server":    {refuses: true},
		"the only peer":       {peers: alone},
		"other peers":         {peers: several, bootstrap: true, refuses: true},
		"a key":               {peers: several, hasKey: true},
		"certificates":        {peers: several, hasTLS: true},
	} {
		running := &config.Config{Server: true, Bootstrap: c.bootstrap, EncryptVerifyIncoming: true, BindAddr: netip.IPv4Unspecified()}
		running.ACL.Enabled = true
		rule := loneRule{running, c.hasKey, func() bool { return c.hasTLS }}
		if err := rule.checkStart(c.peers); (err != nil) != c.refuses {
			t.Errorf("%s: the start returns %v", name, err)
		}
		if err := rule.checkReload(new(config.Config), c.peers); (err != nil) != (c.refuses || c.hasTLS) {
			t.Errorf("%s: a reload without TLS returns %v", name, err)
		}
	}
}
