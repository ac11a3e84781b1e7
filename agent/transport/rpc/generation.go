package rpc

import (
	"encoding/binary"

	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Denial is the error for a read that ACLs have denied. Meta holds the server's [mvcc.Generation],
// [mvcc.Lineage] and KnownLeader, with which the calling agent can tell a revoked token from one
// that the servers have lost in a loss of data.
type Denial struct {
	Err  error
	Meta mvcc.Meta
}

func (d *Denial) Error() string { return d.Err.Error() }

// Unwrap returns Err, which has the code [mvcc.Denied].
func (d *Denial) Unwrap() error { return d.Err }

// encodeDenial encodes the final message of a call that has failed with a [Denial].
func encodeDenial(meta mvcc.Meta, text string) mem.BufferSlice {
	flags := lineageFlag(meta)
	if meta.KnownLeader {
		flags |= answerKnownLeader
	}
	b := appendGeneration([]byte{wireFormat, replyError, errorDenial, byte(mvcc.Denied), flags}, meta)
	return mem.BufferSlice{mem.SliceBuffer(append(b, text[:min(len(text), MaxErrorBytes)]...))}
}

// lineageFlag returns the reply flag answerLineage if meta has a lineage to send, and zero
// otherwise.
func lineageFlag(meta mvcc.Meta) byte {
	if meta.Lineage == (mvcc.Lineage{}) {
		return 0
	}
	return answerLineage
}

// appendGeneration appends the encoding of meta.Generation to b, followed by meta.Lineage if that
// is set.
func appendGeneration(b []byte, meta mvcc.Meta) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, meta.Generation.Cluster), meta.Generation.Recovery)
	if lineageFlag(meta) == 0 {
		return b
	}
	l := meta.Lineage
	for _, n := range [...]uint64{l.Began, l.Cluster, l.First, l.Last} {
		b = binary.AppendUvarint(b, n)
	}
	return appendDuration(b, l.Age)
}

func (r *reader) generation(flags byte) (g mvcc.Generation, l mvcc.Lineage) {
	g = mvcc.Generation{Known: true, Cluster: r.uvarint(), Recovery: r.uvarint()}
	if flags&answerLineage != 0 {
		l = mvcc.Lineage{Began: r.uvarint(), Cluster: r.uvarint(), First: r.uvarint(), Last: r.uvarint(), Age: r.duration()}
	}
	return g, l
}
