package mvcc

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Hash is an integer modulo 2^128. Servers compare their states by the state hash, which is the Hash
// of the hashes of all rows. Because it is a sum, it can be updated for each added or removed row,
// in any order.
type Hash struct {
	Hi, Lo uint64
}

// HashRow returns the first 128 bits of the SHA-256 (FIPS 180-4) of a row's
// canonical encoding.
func HashRow(encoded []byte) Hash {
	h := sha256.Sum256(encoded)
	return Hash{Hi: binary.BigEndian.Uint64(h[0:8]), Lo: binary.BigEndian.Uint64(h[8:16])}
}

// Add returns s + o modulo 2^128.
func (s Hash) Add(o Hash) Hash {
	lo, carry := bits.Add64(s.Lo, o.Lo, 0)
	hi, _ := bits.Add64(s.Hi, o.Hi, carry)
	return Hash{hi, lo}
}

// Sub returns s - o modulo 2^128.
func (s Hash) Sub(o Hash) Hash {
	lo, borrow := bits.Sub64(s.Lo, o.Lo, 0)
	hi, _ := bits.Sub64(s.Hi, o.Hi, borrow)
	return Hash{hi, lo}
}

// String returns s as 32 lower-case hexadecimal digits.
func (s Hash) String() string { return fmt.Sprintf("%016x%016x", s.Hi, s.Lo) }
