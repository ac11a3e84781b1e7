package commands

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m)) }

func runLine(stdin string, args ...string) clitest.Result {
	return clitest.Run(Root(), stdin, args...)
}

const sourceTop = "../../../.."

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
