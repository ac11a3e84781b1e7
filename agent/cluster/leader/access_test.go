package leader

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

type secrets struct {
	management string
	agents     map[string]string
}

func (s secrets) InitialSecrets() (management, join string, agents map[string]string) {
	return s.management, "", s.agents
}

// TestTokens checks that a leader retries creating the built-in tokens until all servers are
// upgraded, and later deletes an expired token. The next leadership term has nothing to write.
func TestTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const root, agent = "11111111-2222-4333-8444-555555555500", "11111111-2222-4333-8444-5555555555ff"
		w := newWorld(t)
		w.failWith(&mvcc.Error{Code: mvcc.NotUpgraded, Text: "a server is behind"})
		reign := func() (end func()) {
			ctx, cancel := context.WithCancel(t.Context())
			d := w.deps()
			d.Access = &Access{Settings: secrets{root, map[string]string{"web-1": agent}}, Datacenter: "dc1"}
			go d.manageTokens(ctx)
			synctest.Wait()
			return func() { cancel(); synctest.Wait() }
		}
		may := func(secret acl.Secret) bool {
			a, err := w.machine.View().ACL.Authorizer(secret, time.Now().UnixNano(), acl.Scope{})
			return err == nil && a.Decide(acl.ACL, "", acl.Write).Allowed
		}
		end := reign()
		if may(root) {
			t.Error("there is a token that was refused")
		}
		w.failWith(nil)
		time.Sleep(installRetry)
		if w.took(); !may(root) {
			t.Error("the management token manages nothing")
		}
		own, err := w.machine.View().ACL.Authorizer(agent, time.Now().UnixNano(), acl.Scope{Datacenter: "dc1"})
		if err != nil || !own.Decide(acl.Node, "web-1", acl.Write).Allowed || own.Decide(acl.Node, "web-2", acl.Write).Allowed {
			t.Errorf("the token of an agent is not for its own node: %v", err)
		}
		token := acl.ManagementToken("11111111-2222-4333-8444-555555555502", "short", "", time.Now().UnixNano())
		token.ExpiresAt = time.Now().Add(time.Minute).UnixNano()
		w.do(&acl.SetToken{Token: token, Create: true})
		time.Sleep(time.Minute + expiryInterval + time.Second)
		if commands := w.took(); len(commands) != 1 || may("short") || !may(root) {
			t.Errorf("after a token expired there were %v", commands)
		}
		if !strings.Contains(w.logged(), "servers=s1") { // the members of this test do not announce that they enforce ACLs
			t.Errorf("nothing tells of a server that lets everybody in: %s", w.logged())
		}
		if err == nil { // simulate the loss of the token
			w.do(&acl.DeleteToken{Accessor: own.Accessor})
		}
		w.took()
		end()
		defer reign()()
		if commands := w.took(); len(commands) > 0 {
			t.Errorf("the next leader writes %v again", commands)
		}
	})
}
