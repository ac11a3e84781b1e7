// Package ui_test tests the Web UI.
package ui_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) {
	code := testenv.Run(m)
	proctest.RemoveBuilds()
	os.Exit(code)
}
