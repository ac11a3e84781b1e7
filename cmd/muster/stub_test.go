package main

import (
	"bytes"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// runLine runs a command line in this process.
func runLine(stdin string, args ...string) clitest.Result {
	var out, err bytes.Buffer
	code := run("muster", args, strings.NewReader(stdin), &out, &err)
	return clitest.Result{Out: out.String(), Err: err.String(), Code: code}
}

// writePEM writes a certificate where flags can name it.
func writePEM(t *testing.T, path string, certificate []byte) {
	t.Helper()
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	if err := os.WriteFile(path, block, 0o600); err != nil {
		t.Fatal(err)
	}
}
