package agentcmd

import (
	"fmt"
	"os"
	"strconv"
)

// envSignalStatus is the environment variable that sets the agent's exit status after SIGINT or
// SIGTERM. It lets a supervisor distinguish a stop by a signal from "muster leave" (status 0) and
// from a failure (status 1).
const envSignalStatus = "MUSTER_SIGNAL_EXIT_STATUS"

// signalStatus returns the exit status in the environment variable [envSignalStatus], or 0 if the
// variable is not set.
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
