package dnsserver

import (
	"testing"

	"github.com/muster-sd/muster/agent/parallel"
)

func TestMain(m *testing.M) {
	parallel.Isolate()
	m.Run()
}
