package setupcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

func writeSnapshot(t *testing.T, path string, meta state.SnapshotFileMeta) {
	var saved bytes.Buffer
	if _, err := state.WriteSnapshotFile(&saved, state.NewMachine().View(), meta); err != nil {
		t.Fatal(err)
	}
	writeText(t, path, saved.String())
}

// lostServers generates a cluster directory, and fakes hosts that run SSH scripts with the data
// directory hosts/NAME. A file named down, running or full in that directory simulates the
// corresponding fault. Commands that change a host are logged to the file "changes".
func lostServers(t *testing.T) {
	fakeSSH(t, `[ ! -e hosts/$host/down ] || exit 255
host=$host exec sh -c "$(printf %s "$script" | sed "s|/var/lib/muster|hosts/$host|g")"`)
	for name, script := range map[string]string{
		"sudo":      `exec "$@"`,
		"systemctl": `if [ "$1" = enable ]; then echo start $host >> changes; else test -e hosts/$host/running; fi`,
		"muster": `case "$*" in
*" -check "*) ;;
"setup host "*) echo install $host >> changes ;;
*) [ ! -e hosts/$host/full ] && cp "${4#*=}" $6/recovery.snap && echo prepare $host >> changes ;;
esac`,
	} {
		exectest.WriteFile(t, name, "#!/bin/sh\n"+script, 0o700)
	}
	mustRun(t, "tls bootstrap -acl -servers=a=127.0.0.1,b=127.0.0.2,c=127.0.0.3 -clients=web cluster")
	shell(t, "mkdir -p hosts/a/raft/lost+found hosts/b hosts/c; touch changes")
	writeSnapshot(t, "backup", state.SnapshotFileMeta{Datacenter: "dc1"})
	writeSnapshot(t, "newer", state.SnapshotFileMeta{Datacenter: "dc1", Index: 9})
}

// This test covers the steps of "setup recover" before any server runs. TestPackageRecovery in the
// e2e package covers the later steps.
func TestRecoverPreparesOnlyLostServers(t *testing.T) {
	const (
		started  = "rm hosts/a/recovery.snap; touch hosts/a/raft/raft.db"
		joined   = "; mkdir -p hosts/b/raft/wal"
		prepareA = "install a\nprepare a\n"
	)
	for name, c := range map[string]struct {
		before                  string // the snapshot of an interrupted run
		script, skip, listening string
		refusal, changes        string
	}{
		"empty hosts":        {changes: prepareA},
		"survivor":           {script: "mkdir -p hosts/c/raft/wal", refusal: "c has Raft data"},
		"first survives":     {script: "touch hosts/a/raft/raft.db", refusal: "a has Raft data"},
		"running":            {script: "touch hosts/b/running", refusal: "running on b"},
		"old host":           {listening: "127.0.0.2", refusal: "b still answers"},
		"unreachable":        {script: "touch hosts/c/down", refusal: "cannot examine the server c"},
		"skipped":            {script: "touch hosts/a/down", skip: "a", changes: "install b\nprepare b\n"},
		"skipped but alive":  {skip: "a", listening: "127.0.0.1", refusal: "a still answers"},
		"second cluster":     {script: "touch hosts/b/recovery.snap", refusal: "b is prepared for another"},
		"not yet recorded":   {script: "touch hosts/a/recovery.snap", changes: prepareA},
		"full disk":          {script: "touch hosts/a/full", refusal: "cannot prepare a", changes: "install a\n"},
		"prepared":           {before: "backup"},
		"started":            {before: "backup", script: started + joined, listening: "127.0.0.1"},
		"skipped returns":    {before: "backup", script: started, skip: "c", listening: "127.0.0.3", refusal: "c still answers"},
		"lost again":         {before: "backup", script: "rm hosts/a/recovery.snap", changes: prepareA},
		"only first is lost": {before: "backup", script: "rm hosts/a/recovery.snap" + joined, refusal: "b has Raft data"},
		"other prepared":     {before: "newer", changes: prepareA},
		"other started":      {before: "newer", script: started, refusal: "a has Raft data"},
	} {
		t.Run(name, func(t *testing.T) {
			lostServers(t)
			listening := ""
			r := &setupRecoverRunner{skip: strings.Fields(c.skip), listens: func(a netip.Addr) bool { return a.String() == listening }}
			prepare := func(snapshot string) error {
				run, err := r.open(cli.Streams{Out: io.Discard, Err: io.Discard}, "cluster", snapshot)
				if err != nil {
					t.Fatal(err)
				}
				return run.prepare()
			}
			if c.before != "" {
				if err := prepare(c.before); err != nil {
					t.Fatal(err)
				}
			}
			shell(t, c.script+"\n: > changes")
			listening = c.listening
			if err := prepare("backup"); (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("got %v, want %q", err, c.refusal)
			}
			if changes, _ := os.ReadFile("changes"); string(changes) != c.changes {
				t.Errorf("the changes are %q, want %q", changes, c.changes)
			}
			if strings.Contains(c.changes, "prepare") {
				shell(t, "cmp backup hosts/*/recovery.snap")
			}
		})
	}
}

// A server whose data_dir is elsewhere starts empty and does not load the snapshot, so the recovery
// must stop.
func TestRecoverStopsAtAServerWithAnotherDataDirectory(t *testing.T) {
	for name, leaderless := range map[string]error{"it leads": nil, "it waits for the others": errors.New("no cluster leader")} {
		t.Run(name, func(t *testing.T) {
			lostServers(t)
			r := &setupRecoverRunner{
				listens:    func(netip.Addr) bool { return false },
				findLeader: func(*deployment) (*api.Client, error) { return nil, leaderless },
			}
			err := r.Run(cli.Streams{Out: io.Discard, Err: io.Discard}, []string{"cluster", "backup"})
			if !strings.Contains(fmt.Sprint(err), "a has not loaded the snapshot; its data_dir must be") {
				t.Errorf("got %v", err)
			}
			if changes, _ := os.ReadFile("changes"); !strings.HasSuffix(string(changes), "start a\n") || !exists("cluster/"+recoveryRecord) {
				t.Errorf("the recovery has continued, or cannot be repeated; the changes are %q", changes)
			}
		})
	}
}

func TestRecoverRejectsInput(t *testing.T) {
	lostServers(t)
	writeSnapshot(t, "foreign", state.SnapshotFileMeta{Datacenter: "west"})
	shell(t, "head -c 100 backup > truncated; touch hosts/a/down")
	for arguments, want := range map[string]string{
		"cluster missing":                        "cannot read the snapshot",
		"cluster truncated":                      "is truncated",
		"cluster foreign":                        `from the datacenter "west"`,
		"-skip=x cluster backup":                 `no agent named "x"`,
		"-skip=a -skip=b -skip=c cluster backup": "has no server",
	} {
		run("setup recover "+arguments).Check(t, clitest.Want{Err: want, Code: 1})
	}
}

func TestRecoverRevivesNoRevokedToken(t *testing.T) {
	lostServers(t)
	saved := time.Now()
	shell(t, "rm cluster/dns.token cluster/backup.token")
	if _, err := aclFiles("cluster", newAgent{name: "a", server: true}, true); err != nil {
		t.Fatal(err)
	}
	shell(t, "tr -d '\n' < cluster/backup.token | sha256sum | cut -c-64 > cluster/"+revocationsFile)
	d, err := openDeployment("cluster")
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ command, want string }{
		{"touch -d 2099-01-01 cluster/agent.tokens/*; touch -d 2001-01-01 cluster/dns.token", "dns"},
		{`sed -i 's/$/\r/' cluster/` + generatedFile, "dns"},
		{"rm cluster/" + generatedFile, ""},
	} {
		shell(t, step.command)
		if got, err := d.tokensSince(saved); err != nil || !slices.Equal(got, strings.Fields(step.want)) {
			t.Errorf("after %s: got %v, %v", step.command, got, err)
		}
	}
}
