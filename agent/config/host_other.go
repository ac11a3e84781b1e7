//go:build !unix

package config

// openFiles reports that the limit of open files is unknown on this operating system.
func openFiles() (uint64, bool) { return 0, false }
