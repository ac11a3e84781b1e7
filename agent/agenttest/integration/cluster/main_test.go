// Package cluster_test tests membership, quorum, datacenters, reloads and faults.
package cluster_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
