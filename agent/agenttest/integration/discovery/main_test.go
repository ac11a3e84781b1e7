// Package discovery_test tests registration, health checks, DNS, traffic policies, shared nodes and diagnosis.
package discovery_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
