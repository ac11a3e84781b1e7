package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// The snapshot commands accept /dev/stdout and /dev/stdin as paths. If standard output is
// redirected to a file, "snapshot save" continues at the stream's position instead of replacing the
// file.
func TestSnapshotByThePathOfAStream(t *testing.T) {
	if _, err := os.Stat("/dev/stdout"); err != nil {
		t.Skip("this system has no /dev/stdout")
	}
	whole := []byte(readPage(t, "testdata/formats/b309bad/archive.tgz"))
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/snapshot": {Body: string(whole)}, "PUT /v1/snapshot?report=true": {}})
	path := clitest.WriteFile(t, "out", "begun\n")
	out, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	save := exec.Command(binary(t), "snapshot", "save", "-http-addr="+stub.Address(), "/dev/stdout")
	var errs bytes.Buffer
	save.Stdout, save.Stderr = out, &errs
	if err := save.Run(); err != nil {
		t.Fatalf("%v: %s", err, &errs)
	}
	content, err := os.ReadFile(path)
	if err != nil || string(content) != "begun\n"+string(whole) || !strings.Contains(errs.String(), "Saved and verified") {
		t.Errorf("the file has %d bytes, want %d more than %d, %v; %q", len(content), len(whole), len("begun\n"), err, &errs)
	}
	restore := exec.Command(binary(t), "snapshot", "restore", "-http-addr="+stub.Address(), "/dev/stdin")
	restore.Stdin = bytes.NewReader(whole) // by a pipe
	if text, err := restore.CombinedOutput(); err != nil || stub.Last(t).Body != string(whole) {
		t.Errorf("%v: %s; %d bytes were sent", err, text, len(stub.Last(t).Body))
	}
}
