// Package ui_test tests the Web UI.
package ui_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) {
	code := parallel.Run(m)
	proctest.RemoveBuilds()
	os.Exit(code)
}
