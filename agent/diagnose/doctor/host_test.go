package doctor

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/internal/incident"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

func expectFaults(t *testing.T, faults []Fault, want ...string) {
	t.Helper()
	if !slices.EqualFunc(faults, want, func(f Fault, kind string) bool { return f.Kind == kind && kinds[kind].summary != "" }) {
		t.Errorf("got %v, want %v", faults, want)
	}
}

func TestBackupJob(t *testing.T) {
	root := t.TempDir()
	var timer, service string
	probe := func() []Fault {
		return findBackupJob(root, packageDataDir, func() (string, string) { return timer, service }).probe()
	}
	write(t, root+activeUnit+"muster.service", "")
	expectFaults(t, probe())
	write(t, root+backupEnvironment, "MUSTER_HTTP_TOKEN=secret\n")
	expectFaults(t, probe(), "backup-timer")
	write(t, root+enabledTimer, "")
	expectFaults(t, probe())
	write(t, root+backupDir+"/a.partial", "")
	expectFaults(t, probe(), "backup-old")
	save := func(name string, age time.Duration) {
		write(t, root+backupDir+name, "data")
		must(t, os.Chtimes(root+backupDir+name, time.Time{}, time.Now().Add(-age)))
	}
	save("/b.snap", time.Hour)
	expectFaults(t, probe())
	save("/b.snap", 3*time.Hour)
	expectFaults(t, probe(), "backup-old")
	save("/a.snap", 27*time.Hour) // a daily schedule
	expectFaults(t, probe())
	timer, service = "inactive", "failed"
	expectFaults(t, probe(), "backup-timer", "backup-old")
}

func TestOverdueSnapshotsOfCustomUnit(t *testing.T) {
	for dropIn, overdue := range map[string][]string{
		"User=root":              {"backup-old"},
		"ExecStartPre=/bin/true": {"backup-old"},
		"ProtectSystem=strict":   {"backup-old"},
		"User=root\nEnvironment=TO=" + backupDir + "\nEnvironmentFile=/other\nExecStart=muster -local-path=${TO}": {"backup-unknown"},

		"ExecStart=/bin/backup":       {"backup-unknown"},
		"BindPaths=/mnt:" + backupDir: {"backup-unknown"},
	} {
		t.Run(dropIn, func(t *testing.T) {
			root := t.TempDir()
			write(t, root+activeUnit+"muster.service", "")
			write(t, root+"/etc/systemd/system/muster-backup.service.d/a.conf", dropIn)
			job := findBackupJob(root, packageDataDir, func() (string, string) { return "active", "inactive" })
			write(t, root+backupDir+"/a.snap", "data")
			expectFaults(t, job.probe())
			must(t, os.Chtimes(root+backupDir+"/a.snap", time.Time{}, time.Now().Add(-3*time.Hour)))
			expectFaults(t, job.probe(), overdue...)
		})
	}
}

func TestConfigurationFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.hcl")
	write(t, file, "")
	p := &Prober{Load: func() (*config.Config, error) { return config.Load(config.Sources{Dev: true, Files: []string{file}}) }}
	started, err := p.Load()
	must(t, err)
	p.Started, p.Running = started, running(started)
	for text, want := range map[string][]string{
		`retry_join = ["192.0.2.1"]`: nil,
		`service {`:                  {"config-invalid"},
		`domain = "other"`:           {"config-restart"},
		`service { name = "a.b" }`:   {"config-reload", "config-warning"},
		`check { name = "jobs cannot run", ttl = "1h", success_before_passing = 2 }`:            {"config-reload", "config-ignored"},
		`service { name = "a", check { http = "http://a/", interval = "1s", method = "get" } }`: {"config-reload", "config-warning"},
	} {
		write(t, file, text)
		_, faults := p.probeConfig()
		expectFaults(t, faults, want...)
	}
}

func TestAddressTemplateWithoutFiles(t *testing.T) {
	for text, want := range map[string][]string{
		`client_addr = "{{ \"127.0.0.2\" }}"`: {"config-restart"},
		`client_addr = "127.0.0.2"`:           nil,
	} {
		started, err := config.Load(config.Sources{Dev: true, HCL: []string{text}})
		must(t, err)
		p := &Prober{Started: started, Running: running(started), Load: func() (*config.Config, error) {
			return config.Load(config.Sources{Dev: true, HCL: []string{strings.Replace(text, ".2", ".3", 1)}})
		}}
		_, faults := p.probeConfig()
		expectFaults(t, faults, want...)
	}
}

func TestRemovedDataDirectory(t *testing.T) {
	dir, err := datadir.Open(t.TempDir())
	must(t, err)
	must(t, dir.Close())
	must(t, os.RemoveAll(dir.Path()))
	expectFaults(t, (&Prober{Dir: dir, Started: new(config.Config)}).probeDataDir(), "data-gone")
}

func TestIncidentsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in Incidents
		log := in.Attach(slog.New(slog.DiscardHandler)).With("component", "test")
		log.Warn("watch handler failed", "exit_code", 1, incident.Watch.Attr())
		log.Warn("rejected a message from another member: it is encrypted with another gossip key from=192.0.2.1:40000", incident.OtherKey.Attr())
		faults, refusals, _ := in.recent()
		expectFaults(t, faults, "watch")
		for status, want := range map[gossip.Status][]string{gossip.Left: {"error join a"}, gossip.Alive: nil} {
			f := new(findings)
			f.checkRefusals([]gossip.Member{{Name: "a", Addr: netip.MustParseAddr("192.0.2.1"), Status: status}}, refusals)
			expect(t, status.String(), f, want...)
		}
		time.Sleep(incidentWindow)
		if faults, refusals, _ := in.recent(); faults != nil || refusals != nil {
			t.Errorf("still reported: %v %v", faults, refusals)
		}
	})
}

func TestIncidentsQuoteTheDetailOfAStablePhrase(t *testing.T) {
	var in Incidents
	in.Attach(slog.New(slog.DiscardHandler)).Warn("The archive that was restored is that of another cluster", "detail", "a foreign snapshot", "cluster", "ab", incident.DataReplaced.Attr())
	if faults, _, _ := in.recent(); len(faults) != 1 || !strings.HasSuffix(faults[0].Detail, "ago, a foreign snapshot: cluster=ab") {
		t.Errorf("got %+v", faults)
	}
}

func TestOneHostIsOneFinding(t *testing.T) {
	members := []gossip.Member{member("a", gossip.RoleServer, ""), member("b", gossip.RoleServer, ""), member("c", "", "")}
	toA, toB := Link{To: "a", RPC: "dial tcp: i/o timeout"}, Link{To: "b", RPC: "dial tcp: i/o timeout"}
	for want, links := range map[string]map[string][]Link{
		"error network a":   {"b": {toA}, "c": {toA}},
		"warning network c": {"c": {toA, toB}},
	} {
		f := new(findings)
		f.checkLinks(members, links)
		expect(t, want, f, want)
	}
}

func TestMembersThatLeft(t *testing.T) {
	members := []gossip.Member{{Name: "a", Status: gossip.Left, Since: time.Now()}}
	for path, want := range map[gossip.PathFault][]string{
		gossip.PathClosed: nil, gossip.PathSilent: nil, gossip.PathWorks: {"warning member a"}, gossip.PathRejected: {"warning member a"},
	} {
		f := new(findings)
		f.checkAbsent(members, paths{"a": path})
		if expect(t, string(path), f, want...); len(f.notes)+len(want) != 1 {
			t.Errorf("%s: the notes are %v", path, f.notes)
		}
	}
}

func running(c *config.Config) *config.Running {
	r := new(config.Running)
	r.Store(c)
	return r
}
