package witness

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/agent/files"
)

// readFile returns the value in a JSON file. It returns the zero value if the file is missing or
// damaged, because this package's files only make an agent more cautious.
func readFile[T any](path string) (value T) {
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &value) != nil {
		return *new(T)
	}
	return value
}

// writeFile saves a value as JSON. It creates the file's directory, but not a data directory that
// has been deleted or unmounted.
func writeFile(path string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	_ = os.Mkdir(filepath.Dir(path), 0o700) // Replace fails if the directory is still missing
	return files.Replace(path, ".tmp", text, 0o600)
}

// keepSaved saves the memory after each important change, every saveInterval while it changes, and
// once more when ctx is done.
func (w *Witness) keepSaved(ctx context.Context) {
	for w.Path != "" && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-w.saveSoon:
		case <-time.After(saveInterval):
		}
		w.mu.Lock()
		m, unsaved := w.memory, w.unsaved
		w.unsaved = false
		w.mu.Unlock()
		if !unsaved {
			continue
		}
		if err := writeFile(w.Path, m); err != nil {
			w.Logger.Debug("cannot save what this agent has seen of its cluster", "error", err)
		}
	}
}
