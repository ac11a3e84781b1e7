package atomicfile

import (
	"sync"
	"time"
)

const (
	// inspectWait is how long [Inspect] waits for a file system.
	inspectWait = time.Second
	// inspectPause is how long [Inspect] examines no file after such a wait has timed out.
	inspectPause = 10 * time.Second
)

// inspections belongs to the process, because so do the threads that hung file systems block.
var inspections inspector

// Inspect calls examine, which looks at the file at path in order to explain a mistake or a failure,
// and returns the explanation. An explanation must not delay the work that it concerns. If the file
// system hangs, Inspect therefore returns "" after a second, while examine keeps waiting.
//
// Inspect returns "" at once while an earlier call for the same path is stuck. It also does so for ten
// seconds after any call has got stuck, because many paths are usually on the same file system.
func Inspect(path string, examine func() string) string { return inspections.inspect(path, examine) }

type inspector struct {
	mu sync.Mutex
	// stuck counts the calls that have timed out and have not returned yet, by path. stuckAt is when
	// the last call timed out.
	stuck   map[string]int
	stuckAt time.Time
}

func (i *inspector) inspect(path string, examine func() string) string {
	if i.mayHang(path) {
		return ""
	}
	found := make(chan string, 1)
	go func() { found <- examine() }()
	timeout := time.NewTimer(inspectWait)
	defer timeout.Stop()
	select {
	case explanation := <-found:
		return explanation
	case <-timeout.C:
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.stuck == nil {
		i.stuck = map[string]int{}
	}
	i.stuck[path]++
	i.stuckAt = time.Now()
	go func() {
		<-found
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.stuck[path]--; i.stuck[path] == 0 {
			delete(i.stuck, path)
		}
	}()
	return ""
}

func (i *inspector) mayHang(path string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.stuck[path] > 0 || (len(i.stuck) > 0 && time.Since(i.stuckAt) < inspectPause)
}
