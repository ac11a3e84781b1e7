package cli

import (
	"fmt"
	"time"
)

// cautionPause is the time that a user has to read a warning and cancel the command.
const cautionPause = 5 * time.Second

// Caution warns about a change that is about to be made, unless warning is empty. On a terminal, it
// leaves time to interrupt the command. It does not prompt, because scripts also run on terminals.
func (s Streams) Caution(warning string) {
	if warning == "" {
		return
	}
	fmt.Fprintln(s.Err, "Warning:", warning)
	if IsTerminal(s.Err) {
		fmt.Fprintf(s.Err, "Continuing in %s. Press Ctrl-C to cancel.\n", cautionPause)
		time.Sleep(cautionPause)
	}
}
