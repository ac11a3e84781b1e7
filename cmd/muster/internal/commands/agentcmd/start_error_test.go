package agentcmd

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/internal/sys/errno"
)

func TestStartErrorExplainsABusyPort(t *testing.T) {
	for cause, want := range map[error]bool{errno.AddressInUse: true, syscall.EACCES: false} {
		var out strings.Builder
		printStartError(&out, fmt.Errorf("cannot listen: %w", cause))
		if strings.Contains(out.String(), "stop the agent, demo or other program") != want {
			t.Errorf("got %q", out.String())
		}
	}
}
