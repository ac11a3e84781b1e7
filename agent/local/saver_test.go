package local

import (
	"hash/maphash"
	"slices"
	"testing"
)

// While a file is being written, only the latest later write is kept. A save that has nothing to
// write must not replace that write.
func TestSaverPerformsTheLatestWriteOfAFile(t *testing.T) {
	s := saver{seed: maphash.MakeSeed()}
	var written []string
	responds := make(chan struct{})
	for _, content := range []string{"first", "replaced", "latest"} {
		s.save("file", func() func() {
			return func() {
				<-responds
				written = append(written, content)
			}
		})
	}
	s.save("file", func() func() { return nil })
	close(responds)
	s.flush()
	if want := []string{"first", "latest"}; !slices.Equal(written, want) {
		t.Errorf("the saver wrote %q, want %q", written, want)
	}
}
