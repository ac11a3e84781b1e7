package datadir

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestDivergedFileIsReplacedOnlyByACompleteOne(t *testing.T) {
	d := &Dir{path: t.TempDir()}
	for _, c := range []struct {
		content string
		failure error
		want    string
	}{{"first", nil, "first"}, {"second", nil, "second"}, {"partial", io.ErrShortWrite, "second"}} {
		_, err := d.SaveDiverged(func(w io.Writer) error {
			_, err := io.WriteString(w, c.content)
			return errors.Join(err, c.failure)
		})
		if !errors.Is(err, c.failure) {
			t.Errorf("%s: got %v, want %v", c.content, err, c.failure)
		}
		if got, err := os.ReadFile(filepath.Join(d.path, "diverged.snap")); string(got) != c.want {
			t.Errorf("%s: the file has %q, %v; want %q", c.content, got, err, c.want)
		}
		if entries, err := os.ReadDir(d.path); len(entries) != 1 {
			t.Errorf("%s: the directory has %v, %v", c.content, entries, err)
		}
	}
}
