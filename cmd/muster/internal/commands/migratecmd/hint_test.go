package migratecmd

import (
	"io"
	"testing"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func TestSourceHint(t *testing.T) {
	for address, want := range map[string]string{
		"consul": "8500", "http://[::1]/path": "8500", "consul:80": "TLS flags", "https://consul": "TLS flags", "unix:///socket": "TLS flags",
	} {
		contains(t, sourceHint(address, io.EOF), want)
	}
	contains(t, sourceHint("consul:8500", cli.IdleError(time.Minute)), "timed out")
}
