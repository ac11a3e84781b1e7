package watch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/incident/incidenttest"
)

// patience is the timeout for a handler program to run. It is long enough for a busy machine.
const patience = time.Minute

// buffer is a log that can be read while it is written.
type buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// eventually polls f until it returns want, and fails the test after a timeout.
func eventually(t *testing.T, what, want string, f func() string) {
	t.Helper()
	got := ""
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if got = f(); got == want {
			return
		}
	}
	t.Fatalf("%s: %q, want %q", what, got, want)
}

// start runs watches with the given definitions against the fake agent a, until stop is called.
func start(t *testing.T, a *agent, definitions ...Definition) (s *Set, log *buffer, stop func()) {
	log = &buffer{}
	s = NewSet(a.get, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	s.Load(definitions)
	ctx, cancel := context.WithCancel(context.Background())
	settled, ended := make(chan struct{}), make(chan struct{})
	close(settled)
	go func() { defer close(ended); s.Run(ctx, settled) }()
	stop = func() { cancel(); <-ended }
	t.Cleanup(stop)
	return s, log, stop
}

func sh(line string) []string { return []string{"/bin/sh", "-c", line} }

func read(path string) func() string {
	return func() string {
		text, _ := os.ReadFile(path)
		return string(text)
	}
}

// A handler program receives the data and the index. Its output and any failure are logged, and a
// failure does not prevent it from running for the next change.
func TestProgram(t *testing.T) {
	t.Parallel()
	out := filepath.Join(t.TempDir(), "out")
	a := newAgent(5, `["it's", "$HOME"]`)
	_, log, _ := start(t, a,
		Definition{Type: Nodes, Args: sh(`while read -r line; do echo "$line $CONSUL_INDEX"; done >> ` + out + `; echo said; exit 3`)},
		Definition{Type: Services, Args: []string{"/no/such/program"}})
	eventually(t, "the program wrote", "[\"it's\",\"$HOME\"] 5\n", read(out))
	a.set(6, "[1]")
	eventually(t, "the program wrote", "[\"it's\",\"$HOME\"] 5\n[1] 6\n", read(out))
	for _, want := range []string{`msg="watch handler failed" watch=nodes exit_code=3 output="said\n"`, "/no/such/program"} {
		eventually(t, "the log has "+want, "true", func() string { return fmt.Sprint(strings.Contains(log.String(), want)) })
	}
}

func TestURL(t *testing.T) {
	t.Parallel()
	got := make(chan string, 9)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- fmt.Sprintf("%s %s %s %s %s %s", r.Method, r.Host, r.Header.Get("Content-Type"), r.Header.Get("X-Consul-Index"), r.Header["X-A"], body)
		http.Error(w, "no room", http.StatusInsufficientStorage)
	}))
	defer server.Close()
	target := &URL{URL: server.URL, Method: "PUT", Timeout: patience, TLSSkipVerify: true, Header: map[string][]string{"x-a": {"b", "c"}, "host": {"other"}}}
	_, log, _ := start(t, newAgent(5, "[1]"), Definition{Type: Nodes, HTTP: target})
	if line, want := <-got, "PUT other application/json 5 [b c] [1]\n"; line != want {
		t.Errorf("the URL was told %s, want %s", line, want)
	}
	eventually(t, "the log has the answer", "true", func() string { return fmt.Sprint(strings.Contains(log.String(), "507 Insufficient Storage: no room")) })
}

// When an HTTP handler fails, the log names only the URL's host, because the path may be a secret.
func TestURLsAreSecrets(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "Cannot POST "+r.RequestURI, http.StatusNotFound)
	}))
	defer server.Close()
	away := httptest.NewServer(http.NotFoundHandler())
	away.Close()
	for _, c := range []struct{ base, want string }{
		{server.URL, "404 Not Found: Cannot POST [path]"}, {away.URL, "connection refused"},
	} {
		target := &URL{URL: strings.Replace(c.base, "//", "//user:hunter2@", 1) + "/services/s3cret?key=s3cret", Method: "POST", Timeout: patience}
		_, log, stop := start(t, newAgent(5, "[1]"), Definition{Type: Nodes, HTTP: target})
		eventually(t, "the log says why", "true", func() string { return fmt.Sprint(strings.Contains(log.String(), c.want)) })
		stop()
		text := log.String()
		if strings.Contains(text, "s3cret") || strings.Contains(text, "hunter2") || !strings.Contains(text, strings.TrimPrefix(c.base, "http://")) {
			t.Errorf("the log says:\n%s", text)
		}
	}
}

// After a reload, handlers run again with the current data, but events are not repeated. A running
// handler is terminated if its watch was changed or removed, or if the agent stops. Otherwise the
// next run waits for it.
func TestReload(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	path := func(name string) string { return filepath.Join(folder, name) }
	appending := func(name string) Definition {
		return Definition{Type: Nodes, Filter: name, Args: sh("cat >> " + path(name))}
	}
	// This handler records that it began. It then runs until the file "may" exists, or until it is
	// terminated.
	slow := Definition{Type: Services, Args: sh(
		`trap 'echo ended >> ` + path("slow") + `; exit' TERM; echo began >> ` + path("slow") + `; while ! [ -e ` + path("may") + ` ]; do sleep 0.01; done; echo done >> ` + path("slow"))}
	event := Definition{Type: Event, Args: sh("cat >> " + path("event"))}
	a := newAgent(5, `[{"ID":"1"}]`)
	line := a.body + "\n"
	s, _, stop := start(t, a, appending("kept"), appending("gone"), slow, event)
	eventually(t, "a watch", line, read(path("kept")))
	eventually(t, "another", line, read(path("gone")))
	eventually(t, "the event", line, read(path("event")))
	eventually(t, "the slow one", "began\n", read(path("slow")))

	event.Args = sh("cat >> " + path("event") + "; true") // the same query with another handler
	s.Load([]Definition{event, slow, appending("new"), appending("kept")})
	eventually(t, "the watch that was kept", line+line, read(path("kept")))
	eventually(t, "the new one", line, read(path("new")))
	if got := read(path("slow"))(); got != "began\n" {
		t.Errorf("the slow program: %s", got)
	}
	if err := os.WriteFile(path("may"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the slow one", "began\ndone\nbegan\ndone\n", read(path("slow")))
	if err := os.Remove(path("may")); err != nil {
		t.Fatal(err)
	}
	a.set(6, `[{"ID":"1"},{"ID":"2"}]`)
	eventually(t, "the second event", line+`[{"ID":"2"}]`+"\n", read(path("event")))
	eventually(t, "the slow one", "began\ndone\nbegan\ndone\nbegan\n", read(path("slow")))
	if got := read(path("gone"))(); got != line {
		t.Errorf("a watch that is gone was told %s", got)
	}
	slow.Args = sh(": changed; " + slow.Args[2])
	s.Load([]Definition{slow})
	eventually(t, "the slow one", "began\ndone\nbegan\ndone\nbegan\nended\nbegan\n", read(path("slow")))
	stop()
	if got := read(path("slow"))(); !strings.HasSuffix(got, "began\nended\nbegan\nended\n") {
		t.Errorf("the slow program at the agent's end: %s", got)
	}
	s.Load([]Definition{appending("late")})
	if got := read(path("late"))(); got != "" {
		t.Errorf("a watch began after the agent's end: %s", got)
	}
}

func TestFailingQueryIsReportedWhileItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, faults := newAgent(1, "[]"), new(incidenttest.Faults)
		s := NewSet(a.get, slog.New(faults))
		s.Load([]Definition{{Type: "event", Args: sh("true")}}) // an empty list of events runs no handler
		settled := make(chan struct{})
		close(settled)
		go s.Run(t.Context(), settled)
		for i, err := range []error{nil, io.EOF, nil, io.EOF} {
			a.fail(err)
			if time.Sleep(2 * maxRetry); faults.Count() != i%2 {
				t.Errorf("step %d: %d faults are reported, want %d", i, faults.Count(), i%2)
			}
		}
		s.Load(nil)
		if synctest.Wait(); faults.Count() != 0 {
			t.Error("the fault is still reported after the watch was removed")
		}
	})
}

// The receiver fails at first, while the data changes again. Status 0 stands for a connection that
// closes without a response.
func TestURLGetsTheLatestStateAfterAFailure(t *testing.T) {
	t.Parallel()
	for _, status := range []int{0, http.StatusBadGateway} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			a, got := newAgent(5, "[1]"), new(buffer)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(got, r.Body)
				switch strings.Count(got.String(), "\n") {
				case 2:
					a.set(6, "[2]")
				case 3:
					return
				}
				if status == 0 {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(status)
			}))
			defer server.Close()
			_, log, _ := start(t, a, Definition{Type: Nodes, HTTP: &URL{URL: server.URL, Method: "POST", Timeout: patience}})
			eventually(t, "the receiver got", "[1]\n[1]\n[2]\n", got.String)
			if n := strings.Count(log.String(), "level=WARN"); n != 1 {
				t.Errorf("the log has %d warnings:\n%s", n, log)
			}
		})
	}
}

// A receiver that has rejected a change has seen it, and an event is not a state.
func TestURLIsNotCalledAgain(t *testing.T) {
	t.Parallel()
	for kind, status := range map[string]int{Nodes: http.StatusNotImplemented, Event: http.StatusBadGateway} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			a, got := newAgent(5, `[{"ID":"a"}]`), new(buffer)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(got, r.Body)
				w.WriteHeader(status)
			}))
			defer server.Close()
			_, log, _ := start(t, a, Definition{Type: kind, HTTP: &URL{URL: server.URL, Method: "POST", Timeout: patience}})
			eventually(t, "the failure is logged", "true", func() string { return fmt.Sprint(strings.Contains(log.String(), "level=WARN")) })
			time.Sleep(2 * firstRetry)
			if strings.Count(got.String(), "\n") != 1 || !strings.Contains(log.String(), "will_retry=false") {
				t.Errorf("the receiver got %q, and the log has:\n%s", got, log)
			}
		})
	}
}
