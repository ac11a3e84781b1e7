//go:build !linux && !windows

package atomicfile

import "os"

// copyAccessList does nothing, because only Linux stores the mask of an ACL in the mode.
func copyAccessList(*os.File, string) error { return nil }
