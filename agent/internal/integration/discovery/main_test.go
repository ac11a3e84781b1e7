// Package discovery_test tests registration, health checks, DNS, traffic policies, shared nodes and diagnosis.
package discovery_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) { os.Exit(parallel.Run(m)) }
