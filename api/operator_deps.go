package api

import (
	"time"

	"github.com/muster-sd/muster/api/apitype"
)

// DefaultAutopilot returns the Autopilot configuration that applies until an operator stores one.
func DefaultAutopilot() apitype.AutopilotConfig {
	return apitype.AutopilotConfig{
		CleanupDeadServers:      true,
		LastContactThreshold:    200 * time.Millisecond,
		MaxTrailingLogs:         250,
		ServerStabilizationTime: 10 * time.Second,
	}
}
