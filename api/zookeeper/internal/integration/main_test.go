// Package integration_test tests the ZooKeeper front end of whole agents.
package integration_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) { os.Exit(parallel.Run(m)) }
