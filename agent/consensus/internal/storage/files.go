package storage

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/agent/files"
)

// WriteFile atomically replaces a private file in dir.
func WriteFile(dir, name string, data []byte) error {
	return files.Replace(filepath.Join(dir, name), ".*.new", data, 0o600)
}

// ReadFile reads a file of at most limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%s exceeds the limit of %d bytes", path, limit)
	}
	return data, nil
}
