package cli

import (
	"context"
	"fmt"
	"time"
)

// cautionPause is the time that a user has to read a warning and cancel the command.
const cautionPause = 5 * time.Second

// Caution warns about a change that is about to be made, unless warning is empty. On a terminal, it
// leaves time to interrupt the command. It does not prompt, because scripts also run on terminals.
func (s Streams) Caution(warning string) { s.CautionContext(context.Background(), warning) }

// CautionContext is Caution for a command that handles interrupts itself. It must check ctx afterwards.
func (s Streams) CautionContext(ctx context.Context, warning string) {
	if warning == "" {
		return
	}
	fmt.Fprintln(s.Err, "Warning:", warning)
	if IsTerminal(s.Err) {
		fmt.Fprintf(s.Err, "Continuing in %s. Press Ctrl-C to cancel.\n", cautionPause)
		select {
		case <-ctx.Done():
		case <-time.After(cautionPause):
		}
	}
}
