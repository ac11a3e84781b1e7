package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv"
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

func noneDeleted(acl.Secret) bool { return false }

func (l *logged) commandAt(index uint64) []byte {
	if index == 0 || index > uint64(len(l.log)) {
		return nil
	}
	return l.log[index-1].Data
}

func compacted(uint64) []byte { return nil }

// restoreOmitting restores a snapshot as the leader does.
func (l *logged) restoreOmitting(snapshot *View, commandAt func(uint64) []byte, deleted func(acl.Secret) bool) *logged {
	l.t.Helper()
	edited, _ := snapshot.OmittingTokens(l.View(), commandAt, deleted, "dc1", l.at*1e6)
	if edited.Index != snapshot.Index || edited.Hash() != edited.Recount() {
		l.t.Errorf("the edited snapshot has the index %d instead of %d, or a wrong hash", edited.Index, snapshot.Index)
	}
	restore := l.upload("upload", edited)
	restore.KeepRegistrations, restore.RecordLineage = true, true
	return l.run(restore)
}

func TestOmittingTokens(t *testing.T) {
	// Each history begins with the tokens a, b and root, and returns the snapshot to restore.
	save := func(l *logged) *View { return l.View().Portable() }
	recovery := &Restore{NewGeneration: true, RecordLineage: true}
	begin := func(id byte) *logged {
		return begunCluster(t, id).run(acl.NewInstall(1, nil), grant("root"), grant("a"), grant("b"))
	}
	after := func(commands ...any) func(*logged) *View {
		return func(l *logged) *View {
			saved := save(l)
			l.run(commands...)
			return saved
		}
	}
	// lost returns a snapshot with writes that the disks lack. revert continues on those disks.
	lost := func() *View { return save(begin(1).run(grant("c"), grant("d"))) }
	revert := func(l *logged, commands ...any) *logged {
		l.at += 60_000
		return l.run(commands...)
	}
	rotated, renamed := grant("a"), grant("a")
	rotated.Token.Secret, renamed.Token.Accessor = "other", "other"
	for _, c := range []struct {
		name    string
		history func(l *logged) *View
		// remembers is set if the leader has not restarted since the deletions.
		remembers bool
		// compacted is set if the Raft log no longer has the snapshot's last command.
		compacted bool
		want      string
	}{
		{name: "deleted", history: after(revoke("a"), grant("c"), grant("root2")), want: "b root"},
		{name: "the newest token is deleted", history: after(revoke("b")), want: "a root"},
		{name: "a newer token shows the deletion", compacted: true, history: after(revoke("a")), want: "b root"},
		{name: "nothing shows the deletion", compacted: true, history: after(revoke("b")), want: "a b root"},
		{name: "created again with the same secret", history: after(revoke("a"), renamed), want: "a b root"},
		{name: "created again with another secret", history: after(revoke("a"), rotated), want: "b root"},
		{name: "a management token is replaced", history: after(grant("root2"), grant("c"), revoke("root")), want: "a b root2"},
		{name: "another cluster", remembers: true, want: "a b root", history: func(l *logged) *View {
			l.run(revoke("a"), grant("root2"), revoke("root"))
			return save(begin(2))
		}},
		{name: "the same snapshot again", want: "b root", history: func(l *logged) *View {
			saved := after(revoke("a"))(l)
			l.restoreOmitting(saved, l.commandAt, noneDeleted)
			return saved
		}},
		{name: "a restore is undone", want: "b c root", history: func(l *logged) *View {
			older := after(grant("c"))(l)
			newer := save(l)
			l.restoreOmitting(older, l.commandAt, noneDeleted).run(revoke("a"))
			return newer
		}},
		{name: "the restore of another cluster's snapshot is undone", remembers: true, want: "a b root", history: func(l *logged) *View {
			saved := save(l)
			l.restoreOmitting(save(begunCluster(t, 2).run(acl.NewInstall(1, nil), grant("x"), grant("y"), grant("z"))), l.commandAt, noneDeleted)
			return saved
		}},
		{name: "a restore has undone the token, two restores ago", want: "a b c root", history: func(l *logged) *View {
			older := after(grant("c"))(l)
			newer := save(l)
			l.restoreOmitting(older, l.commandAt, noneDeleted)
			l.restoreOmitting(save(l), l.commandAt, noneDeleted)
			return newer
		}},
		{name: "only the leader remembers the deletion", remembers: true, want: "a b root", history: func(l *logged) *View {
			older := after(grant("c"))(l)
			newer := after(revoke("c"))(l)
			l.restoreOmitting(older, l.commandAt, noneDeleted)
			return newer
		}},
		{name: "a recovery has lost a token", want: "b c root", history: func(l *logged) *View {
			l.fork().run(&kv.Set{Key: "k"}, recovery, revoke("a"))
			return save(begin(1).run(grant("c")))
		}},
		{name: "the disks are older than the snapshot", want: "a b c root", history: func(l *logged) *View {
			revert(l, &kv.Set{Key: "k"}, &kv.Set{Key: "k"})
			return save(begin(1).run(grant("c")))
		}},
		{name: "reverted disks have used the indexes again", want: "b c d root", history: func(l *logged) *View {
			revert(l, revoke("a"), &kv.Set{Key: "k"}, grant("login"))
			return lost()
		}},
		{name: "reverted disks have a token again at its index", want: "a b c d root", history: func(l *logged) *View {
			again := grant("d")
			again.Token.CreatedAt++
			revert(l, &kv.Set{Key: "k"}, again)
			return lost()
		}},
		{name: "reverted disks were recovered", want: "a b c d root", history: func(l *logged) *View {
			revert(l, &kv.Set{Key: "k"}, &kv.Set{Key: "k"}).fork().run(recovery)
			return lost()
		}},
		{name: "the restore onto reverted disks is undone", want: "a b login root", history: func(l *logged) *View {
			saved := save(revert(l, grant("login")))
			l.restoreOmitting(lost(), l.commandAt, noneDeleted)
			return saved
		}},
		{name: "a kept token is no proof of an older token", want: "a b login root2", history: func(l *logged) *View {
			saved := save(revert(l, grant("login"), grant("root2"), revoke("root")))
			l.restoreOmitting(lost(), l.commandAt, noneDeleted)
			return saved
		}},
		{name: "a reverted secondary has replicated a token again", want: "a b c local root", history: func(l *logged) *View {
			local := grant("local")
			local.Token.Local = true
			revert(l, &kv.Set{Key: "k"}, grant("c"))
			return save(begin(1).run(local, grant("c")))
		}},
	} {
		l := begin(1)
		snapshot, commandAt, deleted := c.history(l), l.commandAt, noneDeleted
		if c.compacted {
			commandAt = compacted
		}
		if c.remembers {
			deleted = l.DeletedTokens()
		}
		tokens, _ := l.restoreOmitting(snapshot, commandAt, deleted).View().ACL.Tokens(&acl.Tokens{}, nil)
		var secrets []string
		for _, token := range tokens {
			secrets = append(secrets, string(token.Secret))
		}
		slices.Sort(secrets)
		if got := strings.Replace(strings.Join(secrets, " "), "anonymous ", "", 1); got != c.want || !slices.Contains(secrets, "anonymous") {
			t.Errorf("%s: got the secrets %v, want %s and the anonymous token", c.name, secrets, c.want)
		}
		if l.View().Predecessor() == "" { // a recovery is not in the log
			l.checkRestarts()
		}
	}
}
