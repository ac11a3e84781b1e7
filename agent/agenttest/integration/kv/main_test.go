// Package kv_test tests locks, streams, history and the etcd and ZooKeeper protocols.
package kv_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
