package clustercmd

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// The capture uses Consul's file names and warns about missing data.
func TestDebugCapture(t *testing.T) {
	for _, test := range []struct {
		name    string
		refuses string // path prefix
		status  int
		files   string
		warns   string
	}{
		{name: "all", files: "/goroutine.prof /heap.prof agent.json consul.log host.json listpeers.json members.json metrics.json profile.prof trace.out"},
		{name: "no profiles", refuses: "/debug/", status: 404, files: "agent.json consul.log host.json listpeers.json members.json metrics.json",
			warns: "Warning: profiles are unavailable: the agent needs enable_debug = true or ACLs enabled\n"},
		{name: "no right to look at servers", refuses: "/v1/operator", status: 403,
			files: "/goroutine.prof /heap.prof agent.json consul.log host.json members.json metrics.json profile.prof trace.out",
			warns: "Warning: listpeers.json is missing or incomplete: Unexpected response code: 403 (refused)\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if test.refuses != "" && strings.HasPrefix(r.URL.Path, test.refuses) {
					http.Error(w, "refused", test.status)
					return
				}
				fmt.Fprintf(w, "%q", r.URL.Path)
				if r.URL.Path == "/v1/agent/monitor" {
					_ = http.NewResponseController(w).Flush()
					<-r.Context().Done()
				}
			}))
			defer agent.Close()
			dir := t.TempDir()
			t.Setenv("MUSTER_HTTP_ADDR", agent.URL)
			c := capture{connection: new(cli.Connection), dir: dir, duration: 300 * time.Millisecond, interval: 200 * time.Millisecond}
			var errs strings.Builder
			if err := c.run(t.Context(), cli.Streams{Err: &errs}, debugTargets()); err != nil {
				t.Fatal(err)
			}
			var files []string
			err := fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
				if err == nil && !entry.IsDir() {
					if at := filepath.Dir(path); at != "." { // a time
						path = strings.TrimPrefix(path, at)
					}
					files = append(files, path)
				}
				return err
			})
			slices.Sort(files)
			if got := strings.Join(slices.Compact(files), " "); got != test.files || err != nil {
				t.Errorf("files: %s, %v, want %s", got, err, test.files)
			}
			if errs.String() != test.warns {
				t.Errorf("warnings: %q, want %q", &errs, test.warns)
			}
		})
	}
}
