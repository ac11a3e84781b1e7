package atomicfile

import (
	"os"

	"github.com/muster-sd/muster/internal/sys/private"
)

// copyAccessList gives file the access list of the file at path.
func copyAccessList(file *os.File, path string) error { return private.CopyList(path, file.Name()) }
