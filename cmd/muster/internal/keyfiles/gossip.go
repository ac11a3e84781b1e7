package keyfiles

import (
	"crypto/rand"
	"encoding/base64"
)

// GossipKeySize is the size of a new gossip key in bytes, for AES-256.
const GossipKeySize = 32

// NewGossipKey returns a random key in base64.
func NewGossipKey() string {
	var key [GossipKeySize]byte
	_, _ = rand.Read(key[:]) // crypto/rand.Read never fails
	return base64.StdEncoding.EncodeToString(key[:])
}
