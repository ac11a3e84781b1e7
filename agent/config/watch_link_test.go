//go:build unix

package config

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestFingerprintFollowsLinks(t *testing.T) {
	link := filepath.Join(t.TempDir(), "current")
	seen := map[string]bool{}
	for range 2 {
		target := t.TempDir()
		file := filepath.Join(target, "agent.hcl")
		if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Chtimes(file, time.Time{}, time.Unix(1, 0)), os.RemoveAll(link), os.Symlink(target, link)); err != nil {
			t.Fatal(err)
		}
		seen[fingerprint(Sources{Files: []string{link}})] = true
	}
	if len(seen) != 2 {
		t.Errorf("two targets with equal size and time have one fingerprint: %v", seen)
	}
}
