package e2e

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// With auto_reload_config a file counts soon after it was changed, and the
// command tells what else did.
func TestE2EAutoReload(t *testing.T) {
	t.Parallel()
	const auto = "auto_reload_config = true\n"
	s := newSettings(t, auto)
	p := startServer(t, s)
	s.extra = auto + `service { name = "web" port = 80 }`
	s.write(t)
	p.expectPorts(t, "web.service.consul.", 80)

	s.extra = auto + `nonsense = 1`
	s.write(t)
	p.muster(t, "reload").Check(t, clitest.Want{Err: "nonsense", Code: 1})
	p.expectPorts(t, "web.service.consul.", 80)

	if err := os.Remove(s.file()); err != nil {
		t.Fatal(err)
	}
	s.extra = auto + "service { name = \"web\" port = 81 }\ndomain = \"example\""
	s.write(t)
	p.expectPorts(t, "web.service.consul.", 81)
	p.muster(t, "reload").Check(t, clitest.Want{Out: "Configuration reload triggered\nNeeds a restart: domain: from \"consul.\" to \"example\"\n"})
}
