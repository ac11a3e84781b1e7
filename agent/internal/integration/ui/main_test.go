// Package ui_test tests the Web UI.
package ui_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) { os.Exit(parallel.Run(m)) }
