package datadir

import "os"

// inheritOwner does nothing, because a file inherits the permissions of its directory.
func inheritOwner(*os.File, string) error { return nil }
