// Package integration_test tests the ZooKeeper front end of whole agents.
package integration_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
