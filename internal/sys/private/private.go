// Package private creates files and directories that other users cannot read.
//
// On Unix, a file's mode does that. Windows ignores modes, and lets a new file inherit the access
// list of its directory, which often admits all users. On Windows, this package therefore sets an
// access list that admits only the current user, the administrators and the system.
package private

import "io/fs"

// IsPublic reports whether a mode lets all users read a file.
func IsPublic(mode fs.FileMode) bool { return mode&0o004 != 0 }
