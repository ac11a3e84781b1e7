package quorum

import (
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.Isolate()
	m.Run()
}
