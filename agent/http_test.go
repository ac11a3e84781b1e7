package agent

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// fullListener is a listener whose Accept fails because the process has too many open files.
type fullListener struct{ net.Listener }

func (fullListener) Accept() (net.Conn, error) {
	return nil, &net.OpError{Op: "accept", Err: errno.TooManySockets}
}

func TestTheLogTellsThatNobodyIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := &loggingListener{Listener: fullListener{}, log: slog.New(slog.NewTextHandler(&log, nil))}
		for range 25 { // each iteration takes a second
			if _, err := l.Accept(); err == nil {
				t.Fatal("a connection was accepted")
			}
			time.Sleep(time.Second)
		}
		if n := strings.Count(log.String(), "too many open files"); n != 3 {
			t.Errorf("the log tells it %d times, want 3: %s", n, &log)
		}
	})
}
