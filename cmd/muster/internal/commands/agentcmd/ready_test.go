package agentcmd

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestReadyText(t *testing.T) {
	for _, test := range []struct{ hcl, want, not string }{
		{"", "Web UI http://127.0.0.1:8500/ui/ HTTP API http://127.0.0.1:8500 DNS 127.0.0.1:8600 Next", "-http-addr"},
		{`client_addr = "0.0.0.0"`, "http://127.0.0.1:8500/ui/", "0.0.0.0"},
		{`client_addr = "::"`, "http://[::1]:8500/ui/", "[::]"},
		{`ports { http = 1234 } domain = "test"`, "muster dns -http-addr=http://127.0.0.1:1234 hello.service.test", "8500"},
		{`ports { etcd = 2379 dns = -1 }`, "etcd 127.0.0.1:2379", "DNS"},
		{`ports { http = -1 }`, "DNS 127.0.0.1:8600", "register"},
		{`ui_config { content_path = "/web/" }`, "http://127.0.0.1:8500/web/", "/ui/"},
		{`ui_config { enabled = false }`, "HTTP API", "Web UI"},
		{`addresses { http = "unix:///m.sock" }`, "register -http-addr=unix:///m.sock", "Web UI"},
	} {
		cfg, err := config.Load(config.Sources{Dev: true, HCL: []string{test.hcl}})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(strings.Fields(readyText(cfg, "muster")), " "); !strings.Contains(got, test.want) || strings.Contains(got, test.not) {
			t.Errorf("with %s: got %q, want %q and not %q", test.hcl, got, test.want, test.not)
		}
	}
}

func TestAnnounceReady(t *testing.T) {
	for _, test := range []struct{ dev, json, settles, want bool }{
		{dev: true, settles: true, want: true},
		{dev: true},
		{dev: true, settles: true, json: true},
		{settles: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out clitest.Buffer
			settled := make(chan struct{})
			if test.settles {
				close(settled)
			}
			go announceReady(t.Context(), &out, settled, &config.Config{Dev: test.dev, LogJSON: test.json}, "muster")
			time.Sleep(time.Minute)
			if got := out.String(); (got != "") != test.want {
				t.Errorf("%+v: printed %q", test, got)
			}
		})
	}
}
