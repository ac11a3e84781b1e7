package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
)

// grant creates a token whose accessor and secret are its name. It is a management token if the name
// begins with "root".
func grant(name string) *acl.SetToken {
	t := acl.Token{Accessor: name, Secret: acl.Secret(name)}
	if strings.HasPrefix(name, "root") {
		t.Grants.Policies = []acl.Link{{ID: acl.GlobalManagement}}
	}
	return &acl.SetToken{Token: t, Create: true}
}

func revoke(name string) *acl.DeleteToken { return &acl.DeleteToken{Accessor: name} }

// do14 applies a command in the format that a leader proposes if all servers support protocol 14.
func (l *logged) do14(cmd any) Result {
	l.t.Helper()
	l.upgrades = true
	defer func() { l.upgrades = false }()
	return l.do(cmd)
}

func (l *logged) revoke(names ...string) *logged {
	l.t.Helper()
	for _, name := range names {
		if r := l.do14(revoke(name)); !r.OK {
			l.t.Fatal(r.Err)
		}
	}
	return l
}

// prepareRestore uploads a snapshot as the leader does for the caller "root2".
func (l *logged) prepareRestore(snapshot *View, revive bool) *Restore {
	l.t.Helper()
	var edits TokenEdits
	if !revive {
		edits = snapshot.PlanTokens(l.View(), "root2", "dc1", l.at*1e6)
	}
	edited := snapshot.WithTokenEdits(edits)
	if edited.Index != snapshot.Index || edited.Hash() != edited.Recount() {
		l.t.Errorf("the edited snapshot has the index %d instead of %d, or a wrong hash", edited.Index, snapshot.Index)
	}
	restore := l.upload("upload", edited)
	restore.KeepRegistrations, restore.RecordLineage, restore.ReviveTokens = true, true, revive
	return restore
}

func secretsOf(v *View) string {
	tokens, _ := v.ACL.Tokens(&acl.Tokens{}, nil)
	var secrets []string
	for _, token := range tokens {
		if token.Accessor != acl.AnonymousAccessor {
			secrets = append(secrets, string(token.Secret))
		}
	}
	slices.Sort(secrets)
	return strings.Join(secrets, " ")
}

func TestRestoreOmitsDeletedTokens(t *testing.T) {
	rotated, renamed := grant("a"), grant("a")
	rotated.Token.Secret, renamed.Token.Accessor = "other", "other"
	// Each history begins after the snapshot saved, which has the tokens a, b and root.
	for name, c := range map[string]struct {
		history func(l *logged, saved *View)
		want    string
	}{
		"deleted":                     {func(l *logged, _ *View) { l.revoke("a").run(grant("c"), grant("root2")) }, "b root"},
		"deleted before the upgrade":  {func(l *logged, _ *View) { l.run(revoke("a")).revoke("b") }, "a root"},
		"an older format afterwards":  {func(l *logged, _ *View) { l.revoke("b").run(revoke("a")) }, "root"},
		"the same secret again":       {func(l *logged, _ *View) { l.revoke("a").run(renamed) }, "a b root"},
		"another secret":              {func(l *logged, _ *View) { l.revoke("a").run(rotated) }, "b root"},
		"only the caller is kept":     {func(l *logged, _ *View) { l.run(grant("root2"), grant("root3")).revoke("root") }, "a b root2"},
		"a caller without a token":    {func(l *logged, _ *View) { l.run(grant("root3")).revoke("root") }, "a b"},
		"the same snapshot again":     {func(l *logged, saved *View) { l.revoke("a").run(l.prepareRestore(saved, false)) }, "b root"},
		"revived":                     {func(l *logged, saved *View) { l.revoke("a").run(l.prepareRestore(saved, true)) }, "a b root"},
		"a recovery keeps the record": {func(l *logged, _ *View) { l.revoke("a").fork().run(&Restore{NewGeneration: true}) }, "b root"},
		"undone by another cluster's snapshot": {func(l *logged, _ *View) {
			other := begunCluster(t, 2).run(acl.NewInstall(1, nil), grant("a"), grant("x")).revoke("a")
			l.revoke("b").run(l.prepareRestore(other.View().Portable(), true))
		}, "a root"},
	} {
		l := begunCluster(t, 1).run(acl.NewInstall(1, nil), grant("root"), grant("a"), grant("b"))
		saved := l.View().Portable()
		c.history(l, saved)
		if got := secretsOf(l.run(l.prepareRestore(saved, false)).View()); got != c.want {
			t.Errorf("%s: got the secrets %q, want %q", name, got, c.want)
		}
		if l.View().Predecessor() == "" { // a recovery is not in the log
			l.checkRestarts()
		}
	}
}

func TestTokenDeletedDuringTheUpload(t *testing.T) {
	for name, want := range map[string]string{"a": "root", "root": "a new"} {
		l := begunCluster(t, 1).run(acl.NewInstall(1, nil), grant("root"), grant("a"))
		restore := l.prepareRestore(l.View().Portable(), false)
		result := l.run(grant("new")).revoke(name).do(restore)
		if got := secretsOf(l.View()); got != want || result.OK != (name == "a") {
			t.Errorf("%s is deleted: got the secrets %q and %v, want %q", name, got, result.Err, want)
		}
	}
}

func TestDeletionsRaiseTheProtocol(t *testing.T) {
	l := begunCluster(t, 1).run(&RecordProtocol{Version: BaseVersion}, acl.NewInstall(1, nil), grant("a"), grant("b"), revoke("a"))
	if l.do14(revoke("unknown")); l.View().Protocol() != BaseVersion || l.View().ACL.HasDeletions() {
		t.Errorf("an earlier or a refused deletion has recorded protocol %d, or a token", l.View().Protocol())
	}
	saved := l.revoke("b").View().Portable()
	if recovered := saved.RecoveringAt(1, time.Now()); l.View().Protocol() != TokenRecordsVersion || recovered.Protocol() != TokenRecordsVersion {
		t.Errorf("the protocol is %d, and %d after a recovery", l.View().Protocol(), recovered.Protocol())
	}
	if needed, _ := saved.WithTokenEdits(TokenEdits{}).MinProtocol(); needed > PreviousVersion {
		t.Errorf("the upload of the snapshot needs protocol %d", needed)
	}
}

// The selector stands for a pattern that this Go release rejects, and the leader's accepts.
func TestOnlyTheLeaderChecksABindingRule(t *testing.T) {
	l := begunCluster(t, 1).run(&acl.SetAuthMethod{Create: true, Method: acl.AuthMethod{Name: "m", Type: "kubernetes", Config: "{}"}})
	rule := &acl.SetBindingRule{Create: true, Rule: acl.BindingRule{ID: "r", AuthMethod: "m", Selector: `serviceaccount.name matches "("`}}
	if l.View().Admit(rule) == nil {
		t.Error("the leader admits the rule")
	}
	if l.do(rule).OK {
		t.Error("an entry of an earlier release stores the rule")
	}
	if r := l.do14(rule); !r.OK {
		t.Errorf("an entry of protocol 14 does not store the rule: %v", r.Err)
	}
}

func TestExpiredTokens(t *testing.T) {
	l := begunCluster(t, 1).run(acl.NewInstall(1, nil))
	root, expiring := grant("root"), grant("a")
	root.Token.ExpiresAt, expiring.Token.ExpiresAt = (l.at+1000)*1e6, (l.at+1000)*1e6
	saved := l.run(root, expiring).View().Portable()
	replicate := &acl.Replicate{Import: acl.Import{DeleteTokens: []string{"a"}}}
	for after, want := range map[int64]bool{0: true, 2000: false} {
		if got := l.View().Upgraded(mustEncode(t, replicate), replicate, time.UnixMilli(l.at+after)) != nil; got != want {
			t.Errorf("after %d ms, a replicated deletion needs protocol 14: %t", after, got)
		}
	}
	l.revoke("root").at += 2000
	if r := l.do(l.prepareRestore(saved, false)); !r.OK {
		t.Errorf("a deleted management token that has expired prevents the restore: %v", r.Err)
	}
}
