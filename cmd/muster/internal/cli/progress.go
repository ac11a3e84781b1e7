package cli

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/mattn/go-isatty"
)

// clearLine erases the current terminal line.
const clearLine = "\r\x1b[K"

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	file, ok := Underlying(stream).(*os.File)
	return ok && isatty.IsTerminal(file.Fd())
}

// ByteSize formats a size in bytes, such as "1.2 MB".
func ByteSize(n int64) string { return humanize.Bytes(uint64(n)) }

// Progress displays the result of status once per second, if standard error is a terminal. The
// caller must call end, which erases the line, before it prints anything else. end may be called
// more than once.
func (s Streams) Progress(status func() string) (end func()) {
	if !IsTerminal(s.Err) {
		return func() {}
	}
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(progressInterval)
		defer ticker.Stop()
		for shown := false; ; shown = true {
			select {
			case <-stop:
				if shown {
					fmt.Fprint(s.Err, clearLine)
				}
				return
			case <-ticker.C:
				fmt.Fprint(s.Err, clearLine+status())
			}
		}
	}()
	return sync.OnceFunc(func() {
		close(stop)
		<-ended
	})
}
