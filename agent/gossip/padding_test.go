package gossip

import (
	"bytes"
	"errors"
	"net/netip"
	"testing"
	"time"
)

func TestPaddedEncryptionNeverReachesMemberlist(t *testing.T) {
	sealed := &transport{sealed: true}
	for version, refused := range map[byte]bool{paddedVersion: true, sealedVersion: false} {
		if _, err := readHeader(bytes.NewReader([]byte{wireEncrypt, 0, 0, 0, 64, version})); errors.Is(err, errPadded) != refused {
			t.Errorf("a stream with version %d: %v", version, err)
		}
		if reason := sealed.refusesPacket([]byte{version, 1, 2}, netip.MustParseAddrPort("192.0.2.1:8301"), time.Now()); (reason != "") != refused {
			t.Errorf("a packet with version %d: %q", version, reason)
		}
	}
}
