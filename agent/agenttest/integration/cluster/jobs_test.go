package cluster_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/local/remoteexec"
	"github.com/muster-sd/muster/internal/testenv"
)

// authorizer submits remote execution jobs through an agent's HTTP API, as any client could.
type authorizer struct {
	*testing.T
	agent *agenttest.Agent
}

func (a authorizer) do(method, path, body string) string {
	a.Helper()
	status, text, err := a.agent.Do(a.Context(), method, path, strings.NewReader(body))
	if err != nil || status != http.StatusOK && status != http.StatusNotFound {
		a.Fatalf("%s %s: %d, %s, %v", method, path, status, text, err)
	}
	return text
}

// send submits a job, and returns the prefix of the job's keys and its session.
func (a authorizer) send(job string) (root, session string) {
	a.Helper()
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(a.do("PUT", "/v1/session/create", `{"Behavior":"delete","TTL":"60s"}`)), &created); err != nil {
		a.Fatal(err)
	}
	e := remoteexec.Event{Prefix: "_rexec", Session: created.ID}
	a.do("PUT", "/v1/kv/"+e.Root()+"job?acquire="+e.Session, job)
	a.fire(e)
	return e.Root(), e.Session
}

func (a authorizer) fire(e remoteexec.Event) {
	a.Helper()
	payload, err := json.Marshal(e)
	if err != nil {
		a.Fatal(err)
	}
	a.do("PUT", "/v1/event/fire/"+remoteexec.EventName, string(payload))
}

// await waits until the node n1 has written a key under the job's prefix, and returns the key's
// value.
func (a authorizer) await(root, key string) (value string) {
	a.Helper()
	agenttest.Eventually(a.T, "the node writes "+key, func() error {
		if !slices.Contains(a.keys(root), root+"n1/"+key) {
			return fmt.Errorf("there are %q", a.keys(root))
		}
		return nil
	})
	return a.do("GET", "/v1/kv/"+root+"n1/"+key+"?raw", "")
}

func (a authorizer) keys(root string) (keys []string) {
	a.Helper()
	if text := a.do("GET", "/v1/kv/"+root+"?keys", ""); text != "" {
		if err := json.Unmarshal([]byte(text), &keys); err != nil {
			a.Fatal(err)
		}
	}
	return keys
}

func TestJobs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	a := authorizer{t, agenttest.Start(t, agenttest.HCL("disable_remote_exec = false"))}
	script := func(text string) string {
		return `{"Script":"` + base64.StdEncoding.EncodeToString([]byte(text)) + `"}`
	}
	for _, c := range []struct{ about, job, out, exit string }{
		{"a line for the shell", `{"Command":"echo a; echo b >&2; exit 7","Wait":2000000000}`, "a\nb\n", "7"},
		{"a program", `{"Args":["echo","a  b","$HOME"]}`, "a  b $HOME\n", "0"},
		{"a script", script("echo ${0##*/muster-exec-} | wc -l"), "1\n", "0"},
		{"a script of another language", script("#! /usr/bin/env\t cat\nhi\n"), "#! /usr/bin/env\t cat\nhi\n", "0"},
		{"ended by a signal", `{"Command":"kill -9 $$"}`, "", "-1"},
		{"no such program", `{"Args":["/nowhere/program"]}`, "cannot run the command: ", "126"},
		{"nothing", `{}`, "the job has no command or script\n", "126"},
		{"no job", `{`, "cannot decode the job: ", "126"},
		{"much", fmt.Sprintf(`{"Command":"head -c %d /dev/zero | tr '\\0' x"}`, remoteexec.MaxOutput+5), "output truncated: 5 bytes omitted after the limit of 1048576\n", "0"},
	} {
		root, _ := a.send(c.job)
		exit, out := a.await(root, "exit"), ""
		for _, key := range a.keys(root) {
			if strings.Contains(key, "/out/") {
				out += a.do("GET", "/v1/kv/"+key+"?raw", "")
			}
		}
		if c.about == "much" {
			out = strings.TrimLeft(out, "x\n")
		}
		if exit != c.exit || !strings.HasPrefix(out, c.out) || c.exit != "126" && out != c.out {
			t.Errorf("%s: exit code %s and %q, want %s and %q", c.about, exit, out, c.exit, c.out)
		}
	}

	// A job runs only once, even if its event arrives again, and it is terminated when its session
	// ends.
	count := t.TempDir() + "/count"
	root, session := a.send(`{"Command":"echo x >>` + count + `; sleep 300","Wait":1}`)
	a.await(root, "out/00000") // the first output shows that the job is running
	a.fire(remoteexec.Event{Prefix: "_rexec", Session: session})
	a.fire(remoteexec.Event{Prefix: "_rexec", Session: "nobody"})
	a.await(first(a.send(`{"Command":"true"}`)), "exit")
	if text, err := os.ReadFile(count); string(text) != "x\n" {
		t.Errorf("the job has run %d times, %v", len(text)/2, err)
	}
	a.do("PUT", "/v1/session/destroy/"+session, "")
	if keys := a.keys(root); len(keys) > 0 {
		t.Errorf("%q are left", keys)
	}
}

func first(root, _ string) string { return root }
