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

func TestPaddedEncryptionWhileUnencryptedPacketsAreAllowed(t *testing.T) {
	first, second := bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 16)
	open := &transport{keys: func() [][]byte { return [][]byte{first, second} }}
	for name, c := range map[string]struct {
		body    []byte
		refused bool
	}{
		"an installed key":    {newGCM(second).Seal(nil, nil, bytes.Repeat([]byte{0xFF}, 32), nil), true},
		"an unencrypted ping": {[]byte("\x81\xa5SeqNo\x01"), false},
	} {
		reason := open.refusesPacket(append([]byte{paddedVersion}, c.body...), netip.MustParseAddrPort("192.0.2.1:8301"), time.Now())
		if (reason != "") != c.refused {
			t.Errorf("%s: got %q", name, reason)
		}
	}
}
