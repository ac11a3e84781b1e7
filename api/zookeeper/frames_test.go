package zookeeper

import (
	"crypto/tls"
	"net"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/certs/certstest"
)

func TestFramesShareNoTLSRecord(t *testing.T) {
	pair := certstest.SelfSigned(t, "server")
	cert, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	near, far := net.Pipe()
	defer near.Close()
	frames := []string{"\x00\x00\x00\x03one", "\x00\x00\x00\x05three"}
	go func() {
		defer far.Close() // if the write fails, the test's read then fails too
		_ = writeFrames(tls.Server(far, &tls.Config{Certificates: []tls.Certificate{cert}}), []byte(strings.Join(frames, "")))
	}()
	client := tls.Client(near, &tls.Config{InsecureSkipVerify: true})
	for _, want := range frames {
		record := make([]byte, 64)
		if n, err := client.Read(record); err != nil || string(record[:n]) != want {
			t.Fatalf("got record %q, %v; want %q", record[:n], err, want)
		}
	}
}
