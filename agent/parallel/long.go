package parallel

import (
	"flag"
	"testing"
)

// Long skips a test unless -run selects it. It is for tests that take seconds, so that "go test ./..." stays
// within two minutes. "go test -run . ./..." runs them all.
func Long(t *testing.T) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" {
		t.Skip("this is a long test; select it with -run")
	}
}
