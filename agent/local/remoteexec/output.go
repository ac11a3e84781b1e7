package remoteexec

import (
	"fmt"
	"sync"
)

// output buffers the output of a job until it is written to the KV store. It accepts [MaxOutput]
// bytes in total, and silently discards the rest, so that the job can keep running.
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

// next returns the next chunk of output. The chunk stays in the buffer until [output.drop] removes
// it.
func (o *output) next() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.kept[:min(len(o.kept), maxPiece):min(len(o.kept), maxPiece)]
}

// drop removes the first n bytes from the buffer.
func (o *output) drop(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.kept = o.kept[n:]
	if len(o.kept) == 0 {
		o.kept = nil // release the backing array
	}
}

// finish appends a notice if output was discarded, and then line, unless it is empty.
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

// add appends line to the buffer, starting on a new line. The caller must hold o.mu.
func (o *output) add(line string) {
	if n := len(o.kept); n > 0 && o.kept[n-1] != '\n' {
		o.kept = append(o.kept, '\n')
	}
	o.kept = append(append(o.kept, line...), '\n')
}
