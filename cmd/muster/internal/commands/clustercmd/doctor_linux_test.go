package clustercmd

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

func TestDoctorQuotesTheHost(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for tool, script := range map[string]string{"systemctl": "echo LoadState=loaded ActiveState=$STATE", "journalctl": "echo '[WARN] the reason'"} {
		exectest.WriteFile(t, filepath.Join(dir, tool), "#!/bin/sh\n"+script, 0o700)
	}
	denied := api.StatusError{Code: 403, Body: "Permission denied"}
	for _, c := range []struct {
		address, state string
		err            error
		want           bool
	}{
		{"127.0.0.1:8500", "failed", errNoDiagnosis, true},
		{"https://localhost:8501", "failed", io.EOF, true},
		{"127.0.0.1:8500", "active", denied, true},
		{"192.0.2.1:8500", "failed", denied, false},
	} {
		t.Setenv("MUSTER_HTTP_ADDR", c.address) // none of these errors causes a request
		t.Setenv("STATE", c.state)
		if got := fmt.Sprintf("%#v", new(doctorRunner).explain([]*api.Config{{}}, c.err)); strings.Contains(got, "the reason") != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestDoctorNamesTheProxy(t *testing.T) {
	got := proxyAdvice(&api.Config{Scheme: "https", Address: "a:1"}, http.ProxyURL(&url.URL{Host: "b:2", User: url.User("secret")}))
	if want := "HTTPS_PROXY sends the request through b:2. To connect directly, add a to NO_PROXY.\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDoctorShowsProgress(t *testing.T) {
	t.Parallel()
	keyboard, terminal := clitest.OpenTerminal(t)
	shown, code := make(chan struct{}), make(chan int, 1)
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-shown:
			fmt.Fprint(w, `{"Datacenter": "dc1"}`)
		case <-r.Context().Done():
		}
	}))
	defer agent.Close()
	go func() {
		code <- cli.Root(Commands()).Run("muster", []string{"doctor", "-http-addr=" + agent.URL}, nil, terminal, terminal)
	}()
	screen := &clitest.Screen{T: t, Keyboard: keyboard}
	screen.Enter("", "Waiting for the agents")
	close(shown)
	screen.Enter("", "\x1b[KNo problems found")
	if got := <-code; got != 0 {
		t.Errorf("the exit code is %d", got)
	}
}
