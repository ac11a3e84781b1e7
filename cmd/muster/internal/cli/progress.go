package cli

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/mattn/go-isatty"
)

// clearLine has a terminal begin the line anew.
const clearLine = "\r\x1b[K"

// IsTerminal reports whether somebody looks at a stream.
func IsTerminal(stream any) bool {
	file, ok := Underlying(stream).(*os.File)
	return ok && isatty.IsTerminal(file.Fd())
}

// Megabytes is a number of bytes for people.
func Megabytes(n int64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) }

// Progress tells somebody at a terminal how far a command is, once that takes longer than a second.
// Before anything else is printed there, the returned function must be called; to call it twice
// does no harm.
func (s Streams) Progress(how func() string) (end func()) {
	if !IsTerminal(s.Err) {
		return func() {}
	}
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(progressPause)
		defer ticker.Stop()
		for shown := false; ; shown = true {
			select {
			case <-stop:
				if shown {
					fmt.Fprint(s.Err, clearLine)
				}
				return
			case <-ticker.C:
				fmt.Fprint(s.Err, clearLine+how())
			}
		}
	}()
	return sync.OnceFunc(func() {
		close(stop)
		<-ended
	})
}
