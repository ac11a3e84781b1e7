package agentcmd

import (
	"fmt"
	"os"
	"strconv"
)

// envSignalStatus names the exit status after SIGINT or SIGTERM. With it, a supervisor can distinguish
// a signal from "muster leave" (0) and from a failure (1).
const envSignalStatus = "MUSTER_SIGNAL_EXIT_STATUS"

// signalStatus returns the value of that variable, or 0 if it is not set.
func signalStatus() (int, error) {
	text := os.Getenv(envSignalStatus)
	if text == "" {
		return 0, nil
	}
	status, err := strconv.ParseUint(text, 10, 8)
	if err != nil || status == 0 {
		return 0, fmt.Errorf("the environment variable %s must be an integer from 1 to 255, not %q", envSignalStatus, text)
	}
	return int(status), nil
}
