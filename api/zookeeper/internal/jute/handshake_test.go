package jute

import (
	"bytes"
	"testing"
)

// The response to a handshake has the read-only flag only if the request had that flag.
func TestHandshakeKeepsItsForm(t *testing.T) {
	for flagBytes := range 2 {
		const requestBytes, responseBytes = 28, 20 // with an empty password
		h, err := DecodeHandshake(make([]byte, requestBytes+flagBytes))
		h.Password = []byte{}
		var e Encoder
		if e.Handshake(h); err != nil || !bytes.Equal(e.Bytes[prefixBytes:], make([]byte, responseBytes+flagBytes)) {
			t.Errorf("with %d flag bytes: got %x, %v", flagBytes, e.Bytes, err)
		}
	}
}
