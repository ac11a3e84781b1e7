package state

import (
	"bytes"
	"crypto/sha256"
	"hash"
	"io"
)

// etcdBlock is the block size of a file that "etcdctl snapshot save" has downloaded from Muster.
// Such a file contains an ordinary snapshot file, zeros up to the next block boundary, and the
// SHA-256 of both.
const etcdBlock = 512

// fileDigest counts the bytes of a snapshot file, and hashes all except the last [sha256.Size]
// bytes. It keeps those in tail, because they may be the checksum of an etcd trailer.
type fileDigest struct {
	n    int64
	hash hash.Hash
	tail []byte
}

func (d *fileDigest) Write(b []byte) (int, error) {
	d.n += int64(len(b))
	d.tail = append(d.tail, b...)
	settled := max(0, len(d.tail)-sha256.Size)
	d.hash.Write(d.tail[:settled])
	d.tail = append(d.tail[:0], d.tail[settled:]...)
	return len(b), nil
}

// checkTrailer verifies the data after the gzip stream. There must be none, or the padding and
// checksum that are described at [etcdBlock].
func (d *fileDigest) checkTrailer(rest io.Reader) error {
	trailer, err := io.ReadAll(io.LimitReader(rest, etcdBlock+sha256.Size+1))
	switch padding := len(trailer) - sha256.Size; {
	case err != nil:
		return damaged("after its end: %w", err)
	case len(trailer) == 0:
		return nil
	case padding < 0 || padding > etcdBlock || d.n%etcdBlock != sha256.Size:
		return damaged("unexpected data after its end")
	case !bytes.Equal(d.hash.Sum(nil), d.tail):
		return damaged("the SHA-256 checksum at its end does not match")
	}
	return nil
}
