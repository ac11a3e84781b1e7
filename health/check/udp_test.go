package check

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
)

func TestUDPTriesEachAddress(t *testing.T) {
	fake := func(_ context.Context, _, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "unroutable") {
			return nil, errors.New(address)
		}
		conn, peer := net.Pipe()
		go func() {
			defer peer.Close()
			if peer.Read(nil); address == "open:53" {
				peer.Write([]byte("reply"))
			}
		}()
		return conn, nil
	}
	ctx, c := context.WithValue(t.Context(), dialerKey{}, dialer{fake: dialFunc(fake)}), udpChecker{address: "host:53", limit: 100}
	for hosts, want := range map[string]string{
		"closed unroutable open closed": "UDP connect host:53: Success",
		"unroutable closed unroutable":  "EOF",
		"unroutable1 unroutable2":       "unroutable1:53",
	} {
		if r := c.sendToEach(ctx, strings.Fields(hosts), "53"); r.output != want {
			t.Errorf("%s: got %q, want %q", hosts, r.output, want)
		}
	}
}
