//go:build unix

package subprocess

import (
	"slices"
	"testing"
)

func TestShell(t *testing.T) {
	for variable, want := range map[string]string{
		"":                  "/bin/sh",
		"/bin/bash":         "/bin/bash",
		"/usr/sbin/nologin": "/bin/sh",
		"/bin/false":        "/bin/sh",
	} {
		t.Setenv("SHELL", variable)
		if got := Shell("echo $0"); !slices.Equal(got, []string{want, "-c", "echo $0"}) {
			t.Errorf("SHELL=%s: got %q, want the shell %s", variable, got, want)
		}
	}
}
