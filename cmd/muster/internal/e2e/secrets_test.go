package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// secrets maps descriptions to secret values that must not appear in an agent's output.
type secrets map[string]string

// add records a secret under the description what, and returns it without surrounding white space.
func (s secrets) add(what, secret string) string {
	s[what] = strings.TrimSpace(secret)
	return s[what]
}

// expectNone fails the test if text is empty or contains one of the secrets.
func (s secrets) expectNone(t *testing.T, where, text string) {
	t.Helper()
	if text == "" {
		t.Errorf("%s: nothing was found to look at", where)
	}
	for what, secret := range s {
		if i := strings.Index(text, secret); i >= 0 {
			t.Errorf("%s tells %s: …%s", where, what, text[max(0, i-200):min(len(text), i+len(secret)+20)])
		}
	}
}

// An agent does not reveal the secrets in its configuration or in requests. They must not appear in
// its most verbose log, in responses and errors, or in files that other users can read.
func TestE2ESecretsStaySecret(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	uuid := func(n int) string { return fmt.Sprintf("5ec4e755-0000-4000-8000-%012d", n) }
	known := secrets{}
	folder := t.TempDir()
	if made := runMuster(t, "tls", "bootstrap", "-acl", "-servers=n1", filepath.Join(folder, "cluster")); made.Code != 0 {
		t.Fatal(made.Err)
	}
	inFolder := func(name string) string {
		text, err := os.ReadFile(filepath.Join(folder, "cluster", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	known.add("the gossip key", inFolder("gossip.key"))
	known.add("the agent's token", inFolder("agent.tokens/n1.token"))
	known.add("the private key", strings.Split(inFolder("n1/tls/n1-key.pem"), "\n")[1])
	s := proctest.NewConfig(t, fmt.Sprintf(`
		log_level = "trace"
		enable_debug = true
		acl { tokens { initial_management = %q, agent_recovery = %q, default = %q, dns = %q, config_file_service_registration = %q, replication = %q } }
		service { name = "filed", token = %q }
		check { id = "c", name = "c", ttl = "1h", token = %q }`,
		known.add("the first token", uuid(1)), known.add("the recovery token", uuid(2)), known.add("the default token", uuid(3)),
		known.add("the token for DNS", uuid(4)), known.add("the token for files", uuid(5)), known.add("the token for replication", uuid(6)),
		known.add("the token of a service in a file", uuid(7)), known.add("the token of a check in a file", uuid(8))))
	const inFlag = "the credential of a discovery entry"
	p := startServer(t, s, "-config-dir="+filepath.Join(folder, "cluster", "n1"), "-hcl=ports { https = -1 }",
		`-hcl=raft_snapshot_threshold = 1 raft_snapshot_interval = "200ms"`,
		"-retry-join=exec=echo "+known.add(inFlag, uuid(9))+" >&2; false")

	answers := ""
	ask := func(method, path, body string, header ...string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.Address()+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(header); i += 2 {
			request.Header.Set(header[i], header[i+1])
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		answer, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		answers += fmt.Sprintf("%s %s: %d %v %s\n", method, strings.Split(path, "?")[0], response.StatusCode, response.Header, answer)
	}
	const tokenHeader = "X-Consul-Token"
	root := uuid(1)
	jwt := known.add("a JWT", "eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJzZWNyZXQifQ.c2VjcmV0c2VjcmV0c2VjcmV0")
	inURL, inHeader, asBearer, malformed := known.add("a token in a URL", uuid(11)), known.add("a token in a header", uuid(12)), known.add("a bearer token", uuid(13)), known.add("a malformed token", "not-a-uuid-but-secret")
	for _, path := range []string{"/v1/kv/a", "/v1/agent/self", "/v1/catalog/nodes", "/v1/nowhere", "/v1/kv/a?index=x", "/v1/acl/token/nobody"} {
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		ask("GET", path+separator+"token="+inURL, "")
		ask("GET", path, "", tokenHeader, inHeader)
		ask("GET", path, "", "Authorization", "Bearer "+asBearer)
		ask("GET", path, "", tokenHeader, malformed)
		ask("GET", path+separator+"token="+root, "")
	}
	registered := known.add("the token of a registration", uuid(14))
	for _, definition := range []string{
		`{"Name": "web", "Token": "%s"}`, `{"Name": "web", "Token": ["%s"]}`, `{"Name": "web", "Token": "%s", "Port": "x"}`, `{"Name": "web", "Token": "%s"`,
		`{"Name": "web", "Check": {"TTL": "1h", "Token": "%s"}}`,
	} {
		ask("PUT", "/v1/agent/service/register", fmt.Sprintf(definition, registered), tokenHeader, root)
	}
	slot := known.add("a token that is set", uuid(15))
	ask("PUT", "/v1/agent/token/default", `{"Token": "`+slot+`"}`, tokenHeader, root)
	ask("PUT", "/v1/agent/token/nothing", `{"Token": "`+slot+`"}`, tokenHeader, root)
	ask("PUT", "/v1/agent/token/default", `{"Token": {"`+slot+`": 1}}`, tokenHeader, root)
	ask("PUT", "/v1/acl/auth-method", `{"Name": "ci", "Type": "jwt", "Config": {"JWTValidationPubKeys": ["x"]}}`, tokenHeader, root)
	ask("POST", "/v1/acl/login", `{"AuthMethod": "ci", "BearerToken": "`+jwt+`"}`)
	ask("POST", "/v1/acl/login", `{"AuthMethod": "ci", "BearerToken": ["`+jwt+`"]}`)
	ask("POST", "/v1/acl/logout", "", tokenHeader, inHeader)
	key := known.add("a new gossip key", strings.TrimSpace(runMuster(t, "keygen").Out))
	for _, method := range []string{"POST", "PUT", "PUT"} {
		ask(method, "/v1/operator/keyring", `{"Key": "`+key+`"}`, tokenHeader, root)
	}
	ask("POST", "/v1/operator/keyring", `{"Key": "`+key[:20]+`"}`, tokenHeader, root)
	for _, path := range []string{"/v1/agent/self", "/v1/agent/metrics", "/v1/agent/metrics?format=prometheus", "/v1/agent/host", "/v1/agent/services", "/v1/agent/checks", "/v1/agent/service/web", "/v1/catalog/service/web",
		"/v1/catalog/service/filed", "/v1/agent/members", "/debug/pprof/cmdline", "/debug/pprof/goroutine?debug=2"} {
		ask("GET", path, "", tokenHeader, root)
	}
	if reloaded := muster(t, p, "reload", "-token="+root); reloaded.Code != 0 {
		t.Error(reloaded.Err)
	}
	known.expectNone(t, "an answer", answers)
	for name, text := range interruptedDebug(t, p, "-token="+root) {
		known.expectNone(t, "what muster debug saves as "+name, text)
	}
	known.expectNone(t, "the log", p.Output())
	if runtime.GOOS == "linux" {
		line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.Pid()))
		if err != nil {
			t.Error(err)
		}
		known.expectNone(t, "the list of processes", strings.Replace(string(line), known[inFlag], "", 1))
	}

	if saved := muster(t, p, "snapshot", "save", "-token="+root, filepath.Join(folder, "state.snap")); saved.Code != 0 {
		t.Error(saved.Err)
	}
	if restored := muster(t, p, "snapshot", "restore", "-token="+root, filepath.Join(folder, "state.snap")); restored.Code != 0 {
		t.Error(restored.Err)
	}
	eventually(t, 30*time.Second, "Raft has a snapshot", func(context.Context) error {
		if found, err := filepath.Glob(filepath.Join(s.Dir, "data/raft/snapshots/*[0-9]/state.bin")); len(found) == 0 {
			return errors.Join(os.ErrNotExist, err)
		}
		return nil
	})
	p.Stop(t, syscall.SIGTERM)
	for _, top := range []string{s.DataDir(), folder} {
		expectPrivate(t, top)
	}
}

// expectPrivate fails the test if other users can read a file below top. Certificates are exempt,
// because they are public.
func expectPrivate(t *testing.T, top string) {
	t.Helper()
	files := 0
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == top && !strings.HasSuffix(path, "data") {
			return err
		}
		about, err := entry.Info()
		if err != nil {
			return err
		}
		want := fs.FileMode(0o600)
		if entry.IsDir() {
			want = 0o700
		} else {
			files++
			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			if strings.HasSuffix(path, ".pem") && bytes.HasPrefix(text, []byte("-----BEGIN CERTIFICATE-----")) {
				return nil
			}
		}
		if about.Mode().Perm() != want {
			t.Errorf("%s has mode %o, want %o", path, about.Mode().Perm(), want)
		}
		return nil
	})
	if err != nil || files == 0 {
		t.Errorf("%d files below %s, %v", files, top, err)
	}
}
