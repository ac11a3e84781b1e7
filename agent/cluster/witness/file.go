package witness

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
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
	return atomicfile.Replace(path, ".tmp", text, 0o600)
}

// record is the content of the file at [Config.Path].
type record struct {
	memory
	// Datacenter is the datacenter that the memory describes. Release 0.17 does not save it.
	Datacenter string `json:",omitempty"`
	// Waited is how long the agent has waited for its former servers. Without it, a refusal would
	// never end at an agent that restarts more often than every maxRefusal.
	Waited time.Duration `json:",omitempty"`
}

// keepSaved saves the record after each important change, every saveInterval while it changes, and
// once more when ctx is done.
func (w *Witness) keepSaved(ctx context.Context) {
	for stopping := false; w.Path != "" && !stopping; {
		// Count the time until the next save in advance, in case the process is killed before then.
		ahead := saveInterval
		select {
		case <-ctx.Done():
			stopping, ahead = true, 0
		case <-w.saveSoon:
		case <-time.After(saveInterval):
		}
		w.mu.Lock()
		r := record{w.memory, w.Datacenter, w.refusals.waited(ahead)}
		changed := w.unsaved || r.Waited != w.savedWait
		w.unsaved, w.savedWait = false, r.Waited
		w.mu.Unlock()
		if !changed {
			continue
		}
		if err := writeFile(w.Path, r); err != nil {
			w.Logger.Debug("cannot save what this agent has seen of its cluster", "error", err)
		}
	}
}
