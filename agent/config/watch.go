package config

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/internal/loop"
)

// Watch polls the configuration files of s, and calls changed after a file was modified, added or
// removed. It returns when ctx is canceled.
//
// It waits until the files have stayed the same for [WatchInterval], so that an update that is
// written in several steps causes one reload. Changes are detected by size, modification time and
// symlink target, not by content. Watch polls because that works the same on every operating system
// and file system.
func Watch(ctx context.Context, s Sources, changed func()) {
	known := fingerprint(s)
	last := known
	for range loop.Ticks(ctx, WatchInterval) {
		now := fingerprint(s)
		if now == last && now != known {
			known = now
			changed()
		}
		last = now
	}
}

// fingerprint returns a string that changes whenever a configuration file of s changes on disk.
func fingerprint(s Sources) string {
	var b strings.Builder
	for _, path := range s.Files {
		describe(&b, path)
		entries, _ := os.ReadDir(path) // no entries if path is a file
		for _, entry := range entries[:min(len(entries), MaxFiles)] {
			if !isHelperFile(entry.Name()) {
				describe(&b, filepath.Join(path, entry.Name()))
			}
		}
	}
	return b.String()
}

// describe writes a line to b that changes when the file at path changes. It omits a directory's
// modification time, which also changes when skipped files are added or removed.
func describe(b *strings.Builder, path string) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		fmt.Fprintf(b, "%q is not there\n", path)
	case info.IsDir():
		fmt.Fprintf(b, "%q\n", path)
	default:
		// Include the link's target, because some systems, such as Nix, give all files the same
		// modification time.
		target, _ := filepath.EvalSymlinks(path)
		fmt.Fprintf(b, "%q %q %d %d\n", path, target, info.Size(), info.ModTime().UnixNano())
	}
}
