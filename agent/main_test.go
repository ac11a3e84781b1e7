package agent

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
