//go:build !linux

package logging

import "io"

// WithPriorities returns w, because only Linux has systemd's journal.
func WithPriorities(w io.Writer) io.Writer { return w }
