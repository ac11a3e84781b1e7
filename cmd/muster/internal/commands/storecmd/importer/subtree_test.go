package importer

import (
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestSubtreeIntoAStoreInUse(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	from, to := agenttest.Start(t, agenttest.ZooKeeper()), agenttest.Start(t, agenttest.ZooKeeper())
	check := func(_ string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	connect := func(a *agenttest.Agent) *zk.Conn {
		c, _, err := zk.Connect([]string{a.ZooKeeperAddr()}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
		check("", err)
		t.Cleanup(c.Close)
		return c
	}
	source, user, open := connect(from), connect(to), zk.WorldACL(zk.PermAll)
	for _, path := range []string{"/app", "/app/q", "/apple"} {
		check(source.Create(path, []byte(path), 0, append(open, zk.ACL{Perms: zk.PermRead, Scheme: "sasl", ID: "broker"})))
	}
	check(source.Create("/app/q/n", nil, zk.FlagSequence, open))
	check(user.Create("/lock", nil, zk.FlagEphemeral, open))
	_, _, created, err := user.ExistsW("/app/q")
	check("", err)
	run := func(want string, args ...string) {
		t.Helper()
		var out strings.Builder
		args = append([]string{"import", "-http-addr=" + to.URL(""), "-from=" + from.ZooKeeperAddr(), "-quiet-period=0"}, args...)
		if cli.Root([]*cli.Command{ZooKeeperCommand()}).Run("muster", args, nil, &out, &out); !strings.Contains(out.String(), want) {
			t.Fatalf("%q: got %q, want %q", args[4:], out.String(), want)
		}
	}
	run("must exist", "-path=/app/q")
	run("3 copied", "-path=/app")
	run(`the subtree "/app"`, "-path=/apple")
	_, _, readErr := user.Get("/app")
	_, rootErr := user.Create("/app", nil, 0, open)
	if _, err := user.Create("/app/x", nil, 0, open); !errors.Is(err, zk.ErrNoNode) || !errors.Is(readErr, zk.ErrNoNode) || !errors.Is(rootErr, zk.ErrNoAuth) {
		t.Errorf("during the import: %v, %v, %v", err, readErr, rootErr)
	}
	if names, stat, err := user.Children("/"); err != nil || slices.Contains(names, "app") || int(stat.NumChildren) != len(names) {
		t.Errorf("during the import, the parent has %q, %+v, %v", names, stat, err)
	}
	check(user.Create("/apple", nil, 0, open))
	run("Deleted 3", "-path=/app", "-abort")
	run("verified", "-path=/app", "-finish")
	run("already exists", "-path=/apple")

	_, want, _ := source.Get("/app/q")
	_, got, err := user.Get("/app/q")
	if check("", err); *got != *want || (<-created).Type != zk.EventNodeCreated {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if path, err := user.Create("/app/q/n", nil, zk.FlagSequence, open); path != "/app/q/n0000000001" {
		t.Errorf("the next sequential znode: %q, %v", path, err)
	}
	_, _, ended, err := user.GetW("/lock")
	check("", err)
	_, body, _ := to.Do(t.Context(), "DELETE", fmt.Sprintf("/v1/zookeeper/session/%#x", user.SessionID()), nil)
	if e := <-ended; strings.TrimSpace(body) != "true" || !errors.Is(e.Err, zk.ErrSessionExpired) {
		t.Errorf("ending the session: %s, %+v", body, e)
	}
}
