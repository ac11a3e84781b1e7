package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const patroniConfig = `
scope: db
name: member%[1]d
%[3]s
restapi: {listen: "127.0.0.1:%[2]d", connect_address: "127.0.0.1:%[2]d"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 12, loop_wait: 1, retry_timeout: 5}
  initdb: [no-sync, auth: trust]
postgresql:
  listen: 127.0.0.1:%[1]d
  connect_address: 127.0.0.1:%[1]d
  bin_dir: %[4]s
  data_dir: %[5]s/data
  pgpass: %[5]s/pgpass
  basebackup: [no-sync, checkpoint: fast]
  parameters: {unix_socket_directories: "", fsync: "off", shared_buffers: 8MB}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
`

// runPatroni crashes a PostgreSQL primary. Its replica must take over when the session or lease expires.
func runPatroni(t *testing.T, store string, addresses []string) {
	primary := startPostgresMember(t, fmt.Sprintf("%s: {hosts: [%q]}", store, addresses[1]))
	primary.await(t, "CREATE TABLE t AS SELECT 1 AS n", "")
	replica := startPostgresMember(t, fmt.Sprintf("%s: {hosts: [%q]}", store, addresses[2]))
	replica.await(t, "SELECT n, pg_is_in_recovery() FROM t", "1|t")
	if err := primary.crash(); err != nil {
		t.Fatal(err)
	}
	replica.await(t, "UPDATE t SET n = n + 1 RETURNING n", "2")
}

// postgresMember is a Patroni process and its PostgreSQL server.
type postgresMember struct {
	patroni  *exec.Cmd
	bin, dir string
	port     int
}

// startPostgresMember starts a member. store is the line of its configuration that names Muster.
func startPostgresMember(t *testing.T, store string) *postgresMember {
	t.Helper()
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(servers) == 0 {
		t.Fatal("install the package postgresql")
	}
	dir, err := os.MkdirTemp("", "patroni") // another user cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	ports, file := agenttest.Ports(t, 2), filepath.Join(dir, "patroni.yml")
	m := &postgresMember{patroni: exec.Command("patroni", file), bin: filepath.Dir(servers[0]), dir: dir, port: ports[0]}
	if err := os.WriteFile(file, fmt.Appendf(nil, patroniConfig, m.port, ports[1], store, m.bin, dir), 0o644); err != nil {
		t.Fatal(err)
	}
	m.patroni.Dir = dir
	m.patroni.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + dir}
	if os.Getuid() == 0 { // PostgreSQL refuses to run as root
		account, err := user.Lookup("postgres")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(account.Uid)
		gid, _ := strconv.Atoi(account.Gid)
		if err := errors.Join(os.Chown(dir, uid, gid), os.Chown(file, uid, gid)); err != nil {
			t.Fatal(err)
		}
		m.patroni.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	}
	proctest.Start(t, m.patroni)
	t.Cleanup(func() { _ = m.crash() }) // it may have crashed before
	return m
}

// crash kills Patroni, which leaves its session open, and aborts PostgreSQL.
func (m *postgresMember) crash() error {
	abort := exec.Command(filepath.Join(m.bin, "pg_ctl"), "stop", "--mode=immediate", "--pgdata=data")
	abort.Dir, abort.SysProcAttr = m.dir, m.patroni.SysProcAttr
	return errors.Join(m.patroni.Process.Kill(), abort.Run())
}

// takeOver makes the member the primary, unless it is already.
func (m *postgresMember) takeOver(t *testing.T) {
	t.Helper()
	name := fmt.Sprint("member", m.port)
	eventually(t, recipesLimit, name+" takes over", func(context.Context) error {
		control := exec.Command("patronictl", "-c", "patroni.yml", "switchover", "--force", "--candidate", name)
		control.Dir, control.Env = m.dir, m.patroni.Env
		output, err := control.CombinedOutput()
		if !bytes.Contains(output, []byte("Successfully")) && !bytes.Contains(output, []byte("target and source are the same")) {
			return fmt.Errorf("got %s, %v", output, err)
		}
		return nil
	})
	m.await(t, "SELECT pg_is_in_recovery()", "f")
}

// await repeats an SQL statement until it succeeds with the wanted output.
func (m *postgresMember) await(t *testing.T, statement, want string) {
	t.Helper()
	var output []byte
	var err error
	for deadline, tick := time.Now().Add(recipesLimit), time.Tick(time.Second/2); time.Now().Before(deadline); <-tick {
		output, err = exec.Command(filepath.Join(m.bin, "psql"), "-XAqt", "-c", statement, fmt.Sprintf("postgres://postgres@127.0.0.1:%d", m.port)).CombinedOutput()
		if err == nil && strings.TrimSpace(string(output)) == want {
			return
		}
	}
	t.Fatalf("%s: got %q, %v; want %q", statement, output, err, want)
}
