package datadir

import (
	"crypto/rand"
	"fmt"
)

// UUID is a universally unique identifier (RFC 9562).
type UUID [16]byte

// NewUUID returns a random UUID, of version 4.
func NewUUID() (u UUID) {
	_, _ = rand.Read(u[:]) // crypto/rand.Read never fails
	u[6] = u[6]&0x0f | 0x40
	u[8] = u[8]&0x3f | 0x80
	return u
}

// String returns the UUID in its usual form.
func (u UUID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[0:4], u[4:6], u[6:8], u[8:10], u[10:])
}
