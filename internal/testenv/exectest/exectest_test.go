//go:build unix

package exectest

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

func TestWriteFileWhileOthersFork(t *testing.T) {
	for i := range 8 {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			t.Parallel()
			for range 50 {
				path := filepath.Join(t.TempDir(), "program")
				WriteFile(t, path, "#!/bin/sh\n", 0o700)
				if err := exec.Command(path).Run(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
