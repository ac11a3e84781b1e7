package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// cautionPause is the time that a user has to read a warning and cancel the command.
const cautionPause = 5 * time.Second

// Caution prints a warning about a change that the command is about to make. It does nothing if
// warning is empty. On a terminal, it then pauses so that the user can interrupt the command. It
// does not ask for confirmation, because scripts also run on terminals.
func (s Streams) Caution(warning string) { s.CautionContext(context.Background(), warning) }

// CautionContext is like [Streams.Caution], but ends the pause when ctx is canceled. It is for
// commands that handle interrupts themselves. The caller must check ctx before it makes the change.
func (s Streams) CautionContext(ctx context.Context, warning string) {
	if warning == "" {
		return
	}
	fmt.Fprintln(s.Err, "Warning:", warning)
	if IsTerminal(s.Err) {
		fmt.Fprintf(s.Err, "Continuing in %s. Press Ctrl-C to cancel.\n", cautionPause)
		backoff.Sleep(ctx, cautionPause)
	}
}
