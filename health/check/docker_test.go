package check

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/testenv"
)

// fakeDocker simulates the Docker API. Its behaviour depends on the name of the
// container.
func fakeDocker(t *testing.T) (host string) {
	folder, err := os.MkdirTemp("", "docker") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(folder) })
	listener, err := net.Listen("unix", filepath.Join(folder, "s"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	inspected := 0
	mux := http.NewServeMux()
	mux.HandleFunc("POST /containers/{name}/exec", func(w http.ResponseWriter, r *http.Request) {
		name, _ := io.ReadAll(r.Body)
		if !strings.Contains(string(name), `"Cmd":["probe","-x"]`) {
			t.Errorf("asked to run %s", name)
		}
		switch r.PathValue("name") {
		case "gone":
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, `{"message":"No such container: gone"}`)
		case "garbage":
			io.WriteString(w, "<html>")
		case "nameless":
			io.WriteString(w, "{}")
		case "endless":
			io.WriteString(w, `{"Id":"`)
			for {
				if _, err := io.WriteString(w, strings.Repeat("x", 4096)); err != nil {
					return
				}
			}
		case "proxy":
			w.WriteHeader(http.StatusBadGateway)
			io.WriteString(w, "sorry")
		default:
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, `{"Id":"%s"}`, r.PathValue("name"))
		}
	})
	mux.HandleFunc("POST /exec/{name}/start", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/vnd.docker.raw-stream")
		frame := func(stream byte, text string) {
			w.Write([]byte{stream, 0, 0, 0, 0, 0, byte(len(text) >> 8), byte(len(text))})
			io.WriteString(w, text)
		}
		switch r.PathValue("name") {
		case "silent":
		case "hang":
			frame(1, "so far")
			w.(http.Flusher).Flush()
			select {
			case <-r.Context().Done():
			case <-ctx.Done():
			}
		case "unframed":
			io.WriteString(w, "plain text that is no frame")
		case "cut":
			w.Write([]byte{1, 0, 0, 0, 0, 0, 0, 100, 'x'})
		case "long":
			for i := range 3000 {
				frame(1, fmt.Sprintf("line %d\n", i))
			}
		default:
			frame(1, "out ")
			frame(2, "err")
		}
	})
	mux.HandleFunc("GET /exec/{name}/json", func(w http.ResponseWriter, r *http.Request) {
		code := map[string]int{"warn": 1, "fail": 2, "silent": 7, "slow": 1}[r.PathValue("name")]
		if r.PathValue("name") == "slow" && inspected < 3 {
			inspected++
			io.WriteString(w, `{"Running":true,"ExitCode":null}`)
			return
		}
		fmt.Fprintf(w, `{"Running":false,"ExitCode":%d}`, code)
	})
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	t.Cleanup(func() { cancel(); server.Close() })
	return "unix://" + filepath.Join(folder, "s")
}

func TestDocker(t *testing.T) {
	testenv.Long(t)
	t.Setenv("DOCKER_HOST", fakeDocker(t))
	for container, want := range map[string]struct {
		status health.Status
		part   string
	}{
		"good":     {"passing", "out err"},
		"warn":     {"warning", "out err"},
		"fail":     {"critical", "out err"},
		"silent":   {"critical", "exit code 7 and printed no output"},
		"slow":     {"warning", "out err"},
		"gone":     {"critical", "404: No such container: gone"},
		"garbage":  {"critical", "cannot read the response"},
		"nameless": {"critical", "the command has no ID"},
		"endless":  {"critical", "cannot read the response"},
		"proxy":    {"critical", "502: sorry"},
		"unframed": {"critical", "invalid frame header"},
		"cut":      {"critical", "1 of 100 bytes"},
		"long":     {"passing", "Captured 100 of 28890 bytes\n...\n"},
	} {
		d := Definition{DockerContainerID: container, ScriptArgs: []string{"probe", "-x"}}
		if container == "long" {
			d.OutputMaxSize = 100
		}
		status, output := probe(t, d, nil, plenty)
		expectRun(t, container, status, output, want.status, want.part)
	}
	status, output := probe(t, Definition{DockerContainerID: "hang", ScriptArgs: []string{"probe", "-x"}, Timeout: time.Minute}, nil, enough)
	expectRun(t, "hang", status, output, "critical", "Timed out (1m0s) running check\n\nso far")
	t.Setenv("DOCKER_HOST", "unix:///nowhere/docker.sock")
	status, output = probe(t, Definition{DockerContainerID: "x", ScriptArgs: []string{"probe"}}, nil, plenty)
	expectRun(t, "no engine", status, output, "critical", "no such file or directory")
}

// FuzzDockerFrames decodes malformed command output.
func FuzzDockerFrames(f *testing.F) {
	f.Add([]byte("\x01\x00\x00\x00\x00\x00\x00\x02ok"))
	f.Add([]byte("\x02\x00\x00\x00\xff\xff\xff\xffcut"))
	f.Add([]byte("plain"))
	f.Fuzz(func(t *testing.T, text []byte) {
		output := &Tail{Limit: 16}
		err := demultiplex(output, strings.NewReader(string(text)))
		if len(output.kept) > 3*16 || output.total > int64(len(text)) {
			t.Errorf("%q: kept %d bytes of %d", text, len(output.kept), output.total)
		}
		if err == nil && len(text) > 0 && int64(len(text)) < output.total+frameHeader {
			t.Errorf("%q: read as frames", text)
		}
	})
}

// dockerLog is a fake engine that records the requested paths. All commands succeed.
type dockerLog struct {
	version string // the API version in the engine's response to a ping
	ping    int    // the HTTP status of that response

	mu    sync.Mutex
	asked []string
}

func (d *dockerLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	d.asked = append(d.asked, r.URL.Path)
	d.mu.Unlock()
	switch {
	case r.URL.Path == "/_ping":
		if d.version != "" {
			w.Header().Set("Api-Version", d.version)
		}
		w.WriteHeader(d.ping)
	case strings.HasSuffix(r.URL.Path, "/exec"):
		io.WriteString(w, `{"Id":"e"}`)
	case strings.HasSuffix(r.URL.Path, "/json"):
		io.WriteString(w, `{"Running":false,"ExitCode":0}`)
	}
}

func TestDockerVersion(t *testing.T) {
	for _, c := range []struct {
		about   string
		engine  *dockerLog
		setting string // DOCKER_API_VERSION
		prefix  string
	}{
		{"an engine as new as we are", &dockerLog{version: newestDockerAPI, ping: 200}, "", "/v" + newestDockerAPI},
		{"an older engine", &dockerLog{version: "1.44", ping: 200}, "", "/v1.44"},
		{"a much older engine", &dockerLog{version: "1.9", ping: 200}, "", "/v1.9"},
		{"a newer engine", &dockerLog{version: "1.107", ping: 200}, "", "/v" + newestDockerAPI},
		{"a much newer engine", &dockerLog{version: "2.0", ping: 200}, "", "/v" + newestDockerAPI},
		{"an engine without a version", &dockerLog{ping: 200}, "", ""},
		{"an engine without a ping", &dockerLog{ping: 404}, "", ""},
		{"a ping that fails and names a version", &dockerLog{version: "1.44", ping: 500}, "", "/v1.44"},
		{"a version that is none", &dockerLog{version: "1.x/../..", ping: 200}, "", ""},
		{"a version by the environment", &dockerLog{version: "1.44", ping: 200}, "v1.41", "/v1.41"},
	} {
		engine := c.engine
		server := httptest.NewServer(engine)
		t.Setenv("DOCKER_HOST", "tcp://"+server.Listener.Addr().String())
		t.Setenv("DOCKER_API_VERSION", c.setting)
		status, output := probe(t, Definition{DockerContainerID: "web", ScriptArgs: []string{"true"}}, nil, plenty)
		expectRun(t, c.about, status, output, health.Passing, "")
		server.Close()
		want := []string{"/_ping", c.prefix + "/containers/web/exec", c.prefix + "/exec/e/start", c.prefix + "/exec/e/json"}
		if c.setting != "" {
			want = want[1:]
		}
		if !slices.Equal(engine.asked, want) {
			t.Errorf("%s: asked for %q, want %q", c.about, engine.asked, want)
		}
	}
}

// TestDockerCommandThatStillRuns runs a check again after its command has exceeded
// the timeout.
func TestDockerCommandThatStillRuns(t *testing.T) {
	const running, ended = `{"Running":true,"ExitCode":null}`, `{"Running":false,"ExitCode":0}`
	var mu sync.Mutex
	made, status, state := 0, http.StatusOK, running
	set := func(newStatus int, newState string) {
		mu.Lock()
		defer mu.Unlock()
		status, state = newStatus, newState
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case strings.HasSuffix(r.URL.Path, "/exec"):
			made++
			fmt.Fprintf(w, `{"Id":"e%d"}`, made)
		case strings.HasSuffix(r.URL.Path, "/json"):
			w.WriteHeader(status)
			io.WriteString(w, state)
		}
	}))
	defer server.Close()
	t.Setenv("DOCKER_HOST", "tcp://"+server.Listener.Addr().String())
	d := Definition{DockerContainerID: "web", ScriptArgs: []string{"sleep", "600"}, Timeout: time.Second}
	c, err := newChecker(&d, nil, 4096)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		about  string
		status int
		state  string
		result health.Status
		part   string
		made   int // commands so far
	}{
		{"it outlives its timeout", 200, running, "critical", "Timed out (1s) running check", 1},
		{"it still runs", 200, running, "critical", "still running in the container; it is not started again until it exits", 1},
		{"it runs on", 200, running, "critical", "still running in the container", 1},
		{"the engine cannot tell", 500, `{"message":"busy"}`, "critical", "500: busy", 1},
		{"it has ended", 200, ended, "passing", "", 2},
		{"the next one hangs too", 200, running, "critical", "Timed out", 3},
	} {
		set(step.status, step.state)
		limit := plenty
		if strings.HasPrefix(step.part, "Timed out") {
			limit = enough / 4
		}
		status, output := run(t, c, limit)
		expectRun(t, step.about, status, output, step.result, step.part)
		if made != step.made {
			t.Errorf("%s: %d commands were started, want %d", step.about, made, step.made)
		}
	}
	set(http.StatusNotFound, `{"message":"No such exec instance: e3"}`)
	run(t, c, plenty)
	if made != 4 {
		t.Error("a command that the engine has forgotten is not started again")
	}
}

// writeCertificates writes the certificate files of a Docker client, using the
// certificate of a test server.
func writeCertificates(t *testing.T, server *httptest.Server, names ...string) (folder string) {
	t.Helper()
	folder = t.TempDir()
	own := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		block := &pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[0]}
		if name == "key.pem" {
			block = &pem.Block{Type: "PRIVATE KEY", Bytes: key}
		}
		if err := os.WriteFile(filepath.Join(folder, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return folder
}

func TestDockerHost(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	all := writeCertificates(t, server, "ca.pem", "cert.pem", "key.pem")
	authority := writeCertificates(t, server, "ca.pem")
	half := writeCertificates(t, server, "cert.pem")
	none := t.TempDir()
	type env map[string]string
	const plain, anyEngine, system, ours = "plain", "any engine", "the system's authorities", "our authority"
	for _, c := range []struct {
		env   env
		base  string
		trust string // the CA that the client trusts
		shows bool   // whether the client presents a certificate
		fault string
	}{
		{env{}, "http://docker", plain, false, ""},
		{env{"DOCKER_HOST": "unix:///x", "DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": "/nowhere"}, "http://docker", plain, false, ""},
		{env{"DOCKER_HOST": "tcp://10.0.0.1:2375"}, "http://10.0.0.1:2375", plain, false, ""},
		{env{"DOCKER_HOST": "tcp://10.0.0.1"}, "http://10.0.0.1:2375", plain, false, ""},
		{env{"DOCKER_HOST": "10.0.0.1:99"}, "http://10.0.0.1:99", plain, false, ""},
		{env{"DOCKER_HOST": "tcp://[::1]/prefix", "DOCKER_TLS": "1"}, "https://[::1]:2376/prefix", anyEngine, false, ""},
		{env{"DOCKER_HOST": "http://proxy/docker/"}, "http://proxy/docker", plain, false, ""},

		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": all}, "https://h:1", anyEngine, true, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": all, "DOCKER_TLS_VERIFY": "1"}, "https://h:1", ours, true, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": all, "DOCKER_TLS_VERIFY": "0"}, "https://h:1", ours, true, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": authority, "DOCKER_TLS_VERIFY": "false"}, "https://h:1", ours, false, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_TLS": "1"}, "https://h:1", anyEngine, false, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_TLS": "1", "DOCKER_CONFIG": all}, "https://h:1", anyEngine, true, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_TLS_VERIFY": "1", "DOCKER_CONFIG": all}, "https://h:1", ours, true, ""},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_TLS_VERIFY": "1"}, "https://h:1", system, false, ""},
		{env{"DOCKER_HOST": "https://h:1"}, "https://h:1", system, false, ""},
		{env{"DOCKER_HOST": "https://h:1", "DOCKER_CERT_PATH": all}, "https://h:1", ours, true, ""},

		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": "/nowhere"}, "", "", false, "/nowhere/ca.pem"},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": "/nowhere"}, "", "", false, "/nowhere/cert.pem"},
		{env{"DOCKER_HOST": "tcp://h:1", "DOCKER_CERT_PATH": half}, "", "", false, "key.pem"},
		{env{"DOCKER_HOST": "npipe:////./pipe/x"}, "", "", false, "must begin with unix://"},
	} {
		transport, base, err := dockerHost(func(name string) string {
			if name == "HOME" {
				return none
			}
			return c.env[name]
		})
		if base != c.base || (err == nil) != (c.fault == "") || err != nil && !strings.Contains(err.Error(), c.fault) {
			t.Errorf("%v: got %q, %v", c.env, base, err)
		}
		if err != nil {
			continue
		}
		trust, shows := plain, false
		if config := transport.TLSClientConfig; config != nil {
			shows = len(config.Certificates) > 0
			switch {
			case config.InsecureSkipVerify:
				trust = anyEngine
			case config.RootCAs == nil:
				trust = system
			default:
				trust = ours
			}
		}
		if trust != c.trust || shows != c.shows {
			t.Errorf("%v: trusts %s and shows a certificate: %v", c.env, trust, shows)
		}
	}
}

func TestDockerCertificatesWithByteOrderMark(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	names := []string{"ca.pem", "cert.pem", "key.pem"}
	for _, ending := range []string{"\r\n", "\r"} {
		dir := writeCertificates(t, server, names...)
		for _, name := range names {
			path := filepath.Join(dir, name)
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", ending)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		config, err := dockerTLS(func(string) string { return dir }, true)
		if err != nil || config.RootCAs == nil || len(config.Certificates) != 1 {
			t.Errorf("line ending %q: certificates were not loaded: %v", ending, err)
		}
	}
}
