package migratecmd

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m)) }

const (
	// secretPrefix begins the secrets of the recorded tokens.
	secretPrefix = "11111111-0000-4000-8000-000000000"
	management   = secretPrefix + "001"
	gossipKey    = "bXVzdGVyIHRlc3Qga2V5IQ=="
	encrypted    = `encrypt = "` + gossipKey + `"`
	withACLs     = `acl { enabled = true default_policy = "deny" tokens { initial_management = "` + management + `" agent = "` + management + `" } }`
	withDNSToken = `acl { enabled = true default_policy = "deny" tokens { initial_management = "` + management + `" agent = "` + management + `" dns = "` + management + `" } }`
	unchanged    = "Total: 0 create, 0 update, 0 delete"
)

func startAgent(t testing.TB, name string, hcl ...string) *agenttest.Agent {
	return agenttest.Start(t, agenttest.Name(name), agenttest.Token(management), agenttest.HCL(strings.Join(hcl, "\n")))
}

func runLine(args ...string) clitest.Result {
	return clitest.Run(cli.Root(Commands()), "", append([]string{"migrate", "consul"}, args...)...)
}

// pair runs "muster migrate consul" from one source cluster to one target cluster.
type pair struct {
	t     *testing.T
	flags []string
}

func newPair(t *testing.T, from, to string) pair {
	file := clitest.WriteFile(t, "token", management+"\r\n")
	return pair{t, []string{"-from=" + from, "-from-token-file=" + file, "-http-addr=" + to, "-token=" + management}}
}

// expect checks the exit code, and that the output has the given texts and no secret.
func (p pair) expect(flags string, code int, want ...string) string {
	p.t.Helper()
	got := runLine(append(p.flags, strings.Fields(flags)...)...)
	text := got.Out + got.Err
	if got.Code != code || strings.Contains(text, secretPrefix) || strings.Contains(text, gossipKey) {
		p.t.Fatalf("flags %q: exit code %d, want %d and no secrets:\n%s", flags, got.Code, code, text)
	}
	contains(p.t, text, want...)
	return got.Out
}

func contains(t testing.TB, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if absent, negated := strings.CutPrefix(w, "!"); strings.Contains(text, absent) == negated {
			t.Fatalf("want %q in:\n%s", w, text)
		}
	}
}

// call sends "METHOD route [body]", and checks the status and texts of the response. A text that
// begins with "!" must be absent.
func call(t testing.TB, a *agenttest.Agent, request string, status int, want ...string) string {
	t.Helper()
	words := append(strings.SplitN(request, " ", 3), "")
	got, text, err := a.Do(t.Context(), words[0], "/v1/"+words[1], strings.NewReader(words[2]))
	if err != nil || got != status {
		t.Fatalf("%s: got %d %s, %v; want %d", request, got, text, err, status)
	}
	contains(t, strings.ReplaceAll(text, `": `, `":`), want...)
	return text
}

// created sends a request and returns the ID of the new object.
func created(t *testing.T, a *agenttest.Agent, request string) string {
	t.Helper()
	ids := clitest.DecodeJSON[struct{ ID, AccessorID string }](t, call(t, a, request, 200))
	return ids.ID + ids.AccessorID
}

func registration(node string, port int, status string) string {
	return fmt.Sprintf(`PUT catalog/register {"Node":%q,"Address":"192.0.2.1","Service":{"Service":"web","Port":%d},
		"Check":{"CheckID":"up","ServiceID":"web","Status":%q,"Definition":{"TCP":"db:1","Interval":"10s"}}}`, node, port, status)
}

// intercept starts a proxy for an agent. It forwards the requests for which handled returns false.
func intercept(t *testing.T, a *agenttest.Agent, handled func(http.ResponseWriter, *http.Request) bool) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.HTTP})
	proxy.Transport, proxy.ErrorLog = &http.Transport{DisableKeepAlives: true}, log.New(io.Discard, "", 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !handled(w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}
