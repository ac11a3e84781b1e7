package atomicfile

import (
	"io/fs"
	"os"
)

// copyOwner does nothing, because on Windows the access list alone decides who can use a file.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
