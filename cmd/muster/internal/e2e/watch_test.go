package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// Watches in a configuration file and "muster watch" report each change once, and only what their
// token may read, even while the agent is reloaded and restarted.
func TestE2EWatch(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const root = "6a1253d2-1785-24fd-91c2-f8e78c745511"
	told := &clitest.Buffer{}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(told, "%s\n", body)
	}))
	defer hook.Close()
	s := proctest.NewConfig(t, "")
	path := func(name string) string { return filepath.Join(s.Dir, name) }
	write := func(name string) string {
		return fmt.Sprintf("args = [\"/bin/sh\", \"-c\", \"cat >> %s\"]", path(name))
	}
	s.HCL = fmt.Sprintf(`acl { enabled = true, default_policy = "deny", tokens { initial_management = %q } }
watches = [
	{ type = "key", key = "app/a", token = %[1]q, %[2]s },
	{ type = "key", key = "app/a", %[3]s },
	{ type = "event", name = "deploy", token = %[1]q, %[4]s },
	{ type = "keyprefix", prefix = "app/", token = %[1]q, handler_type = "http", http_handler_config { path = %[5]q } },
]`, root, write("key"), write("denied"), write("event"), hook.URL)
	s.Write(t)
	p := startServer(t, s)
	muster := func(args ...string) {
		t.Helper()
		words := 1
		if args[0] == "kv" {
			words = 2
		}
		got := muster(t, p, append(append(append([]string{}, args[:words]...), "-token="+root), args[words:]...)...)
		if got.Code != 0 {
			t.Fatalf("%v: %s", args, got.Err)
		}
	}
	// values returns the values that a watch handler has received and written to the named file, in
	// order.
	values := func(name string) string {
		text, _ := os.ReadFile(path(name))
		var all []string
		for line := range strings.Lines(string(text)) {
			var one struct{ Value []byte }
			var events []struct{ Payload []byte }
			if json.Unmarshal([]byte(line), &events) == nil {
				for _, e := range events {
					all = append(all, string(e.Payload))
				}
			} else if err := json.Unmarshal([]byte(line), &one); err != nil {
				return "half a line"
			} else {
				all = append(all, string(one.Value))
			}
		}
		return strings.Join(all, " ")
	}
	is := func(what, want string, look func() string) {
		t.Helper()
		eventually(t, settleLimit, what, func(context.Context) error {
			if got := look(); got != want {
				return fmt.Errorf("%q, want %q", got, want)
			}
			return nil
		})
	}
	expect := func(name, want string) {
		t.Helper()
		is(name, want, func() string { return values(name) })
	}
	is("the URL", "null", func() string { line, _, _ := strings.Cut(told.String(), "\n"); return line })
	muster("kv", "put", "app/a", "1")
	is("the URL", "true", func() string { return fmt.Sprint(strings.Contains(told.String(), `"Value":"MQ=="`)) })
	muster("event", "-name=deploy", "42")
	muster("event", "-name=other", "43")
	expect("event", "42")
	is("the watch without a right is told of", "1", func() string {
		return fmt.Sprint(strings.Count(p.Stdout.String(), "watch query failed"))
	})

	command := startMuster(t, "watch", "-http-addr="+s.Address(), "-token="+root, "-type=key", "-key=app/a", "cat >> "+path("command"))
	expect("command", "1")
	muster("reload")
	muster("kv", "put", "app/a", "2")
	muster("event", "-name=deploy", "44")
	expect("command", "1 2")
	expect("event", "42 44")

	p.Stop(t, syscall.SIGTERM)
	says := command.Stderr.String
	is("the command misses the agent", "true", func() string { return fmt.Sprint(strings.HasPrefix(says(), "Watch failed, retrying: ")) })
	p = startServer(t, s)
	muster("kv", "put", "app/a", "3")
	expect("command", "1 2 3")
	if code := command.Stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the command exited with code %d", code)
	}
	// The command must print each reason for a failure only once, and finally report that the watch
	// has resumed.
	lines := slices.Collect(strings.Lines(says()))
	if once := slices.Compact(slices.Clone(lines)); len(once) != len(lines) || lines[len(lines)-1] != "Watch resumed.\n" {
		t.Errorf("the command says %q", lines)
	}
	if got := values("key"); !strings.HasSuffix(got, " 3") {
		t.Errorf("the watch of the key was told %q", got)
	}
	if got := values("denied"); got != "" {
		t.Errorf("a watch without a right was told %q", got)
	}
}
