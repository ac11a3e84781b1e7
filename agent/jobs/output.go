package jobs

import (
	"fmt"
	"sync"
)

// output is what a job has printed and nobody was told yet. It takes no more than [MaxOutput], and
// drops the rest, so that the job goes on.
type output struct {
	mu    sync.Mutex
	kept  []byte
	taken int
	left  int64 // bytes that were dropped
}

// Write satisfies [io.Writer].
func (o *output) Write(text []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := min(len(text), MaxOutput-o.taken)
	o.kept = append(o.kept, text[:n]...)
	o.taken += n
	o.left += int64(len(text) - n)
	return len(text), nil
}

// next returns the next piece. It stays until it is dropped.
func (o *output) next() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.kept[:min(len(o.kept), maxPiece):min(len(o.kept), maxPiece)]
}

// drop forgets the first n bytes.
func (o *output) drop(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.kept = o.kept[n:]
	if len(o.kept) == 0 {
		o.kept = nil // and the memory that was before it
	}
}

// finish adds how much was left out, and a last line if it has text.
func (o *output) finish(line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.left > 0 {
		o.add(fmt.Sprintf("output truncated: %d bytes omitted after the limit of %d", o.left, MaxOutput))
	}
	if line != "" {
		o.add(line)
	}
}

// add adds a line of its own.
func (o *output) add(line string) {
	if n := len(o.kept); n > 0 && o.kept[n-1] != '\n' {
		o.kept = append(o.kept, '\n')
	}
	o.kept = append(append(o.kept, line...), '\n')
}
