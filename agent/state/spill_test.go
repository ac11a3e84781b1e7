package state

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/muster-sd/muster/kv"
)

// A server restarts from a snapshot that was taken during an upload, and then completes the restore.
func TestUploadStaysOutOfMemory(t *testing.T) {
	source, value := NewMachine(), make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	mustSubmit(t, source, &kv.Set{Key: "key", Value: value})
	var upload bytes.Buffer
	if err := WriteUpload(&upload, source.View()); err != nil {
		t.Fatal(err)
	}
	dir, hashes := t.TempDir(), map[string]bool{}
	for name, tempFile := range map[string]func() (*os.File, error){
		"on disk":   func() (*os.File, error) { return os.CreateTemp(dir, "") },
		"disk full": func() (*os.File, error) { return nil, errors.New("no space left on device") },
	} {
		first, second, parts := NewMachine(), NewMachine(), 0
		first.Dir, second.Dir = tempFiles(tempFile), tempFiles(tempFile)
		for part := range slices.Chunk(upload.Bytes(), 1<<20) {
			mustSubmit(t, first, &RestorePart{Upload: "u", Number: uint32(parts), Data: part})
			parts++
		}
		var snapshot bytes.Buffer
		if err := errors.Join(WriteSnapshot(&snapshot, first.View()), second.Restore(io.NopCloser(&snapshot))); err != nil {
			t.Fatal(err)
		}
		hashes[second.View().Hash().String()] = true
		for _, m := range []*Machine{first, second} {
			if held := m.View().ReclaimableBytes(); held > 1<<20 != (name == "disk full") {
				t.Errorf("%s: the parts take %d bytes", name, held)
			}
		}
		second.applied = first.applied
		mustSubmit(t, second, &Restore{Upload: "u", Parts: parts})
		if e, _ := second.View().KV.Get(&kv.Get{Key: "key"}, nil); e == nil || !bytes.Equal(e.Value, value) {
			t.Errorf("%s: the value was not restored", name)
		}
	}
	if len(hashes) != 1 {
		t.Errorf("the state hash depends on where the parts are: %v", hashes)
	}
}

// tempFiles is a directory whose temporary files come from a function.
type tempFiles func() (*os.File, error)

func (f tempFiles) TempFile() (*os.File, error) { return f() }
