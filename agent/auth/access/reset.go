package access

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/charset"
)

// ResetFileName is the name of the [ResetFile] in the data directory.
const ResetFileName = "acl-bootstrap-reset"

// maxResetBytes is how much of the reset file is read. No index has that many digits.
const maxResetBytes = 64

// ResetFile is the file to which an operator writes the reset index, to allow the ACL bootstrap to
// be repeated.
type ResetFile struct {
	Path   string
	Logger *slog.Logger
}

// Index returns the reset index in the file, or zero if the file does not exist.
func (f ResetFile) Index() (uint64, error) {
	file, err := os.Open(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("cannot read the reset index: %w", err)
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(charset.NewReader(file), maxResetBytes))
	if err != nil {
		return 0, fmt.Errorf("cannot read the reset index: %w", err)
	}
	index, err := strconv.ParseUint(strings.TrimSpace(string(content)), 10, 64)
	if err != nil || index == 0 {
		return 0, &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("%s must contain only the reset index from the error of a rejected bootstrap", f.Path)}
	}
	return index, nil
}

// Used removes the file after a successful bootstrap.
func (f ResetFile) Used() {
	if err := os.Remove(f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.Logger.Error("Cannot remove the ACL bootstrap reset file", "file", f.Path, "error", err)
	}
}
