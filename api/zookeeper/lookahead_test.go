package zookeeper

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestLookahead(t *testing.T) {
	for size, noticed := range map[int]bool{0: true, 5000: true, 2 * maxLookaheadBytes: false} {
		synctest.Test(t, func(t *testing.T) {
			client, socket := net.Pipe()
			l, gone := newLookahead(socket, func() {}), make(chan error, 2)
			l.watch(func(err error) { gone <- err })
			defer l.stop()
			time.Sleep(2 * lookaheadDelay)
			go client.Write([]byte{1})
			if n, err := l.Read(make([]byte, 9)); n != 1 {
				t.Fatalf("read %d bytes and %v during a background read", n, err)
			}
			sent := bytes.Repeat([]byte("abc"), size/3)
			go func() {
				client.Write(sent)
				client.Close()
			}()
			if time.Sleep(2 * lookaheadDelay); (len(gone) > 0) != noticed {
				t.Errorf("behind %d bytes, the disconnect was reported %d times", size, len(gone))
			}
			if got, err := io.ReadAll(l); !bytes.Equal(got, sent) || err != nil {
				t.Errorf("read %d of %d bytes, and %v", len(got), len(sent), err)
			}
		})
	}
}

func TestLookaheadIgnoresTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, socket := net.Pipe()
		socket.SetDeadline(time.Now().Add(time.Second))
		newLookahead(socket, func() {}).watch(func(err error) { t.Error(err) })
		time.Sleep(time.Minute)
	})
}
