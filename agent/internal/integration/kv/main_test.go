// Package kv_test tests locks, streams, history and the etcd and ZooKeeper protocols.
package kv_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) { os.Exit(parallel.Run(m)) }
