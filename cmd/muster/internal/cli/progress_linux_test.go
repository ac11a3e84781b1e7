package cli

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// Progress appears only on a terminal and is erased at the end.
func TestProgressAtTerminal(t *testing.T) {
	t.Parallel()
	keyboard, terminal := clitest.OpenTerminal(t)
	end := Streams{Err: terminal}.Progress(func() string { return "half of it" })
	seen := &clitest.Screen{T: t, Keyboard: keyboard}
	seen.Enter("", "half of it")
	end()
	seen.Enter("", clearLine)
	end()

	var errs strings.Builder
	Streams{Err: &errs}.Progress(func() string { return "half of it" })()
	if IsTerminal(&errs) || errs.Len() > 0 {
		t.Errorf("without a terminal: %q", &errs)
	}
}
