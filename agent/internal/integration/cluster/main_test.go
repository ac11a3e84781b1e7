// Package cluster_test tests membership, quorum, datacenters, reloads and faults.
package cluster_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) { os.Exit(parallel.Run(m)) }
