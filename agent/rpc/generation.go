package rpc

import (
	"encoding/binary"

	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Denial is the ACL denial of a read, with the server's Generation and KnownLeader. Those tell a revoked
// token from one that the servers have lost. An agent of an earlier release receives only Err.
type Denial struct {
	Err  error
	Meta mvcc.Meta
}

func (d *Denial) Error() string { return d.Err.Error() }

// Unwrap returns Err, which has the code [mvcc.Denied].
func (d *Denial) Unwrap() error { return d.Err }

// encodeDenial makes the message that ends a reply with a [Denial].
func encodeDenial(meta mvcc.Meta, text string) mem.BufferSlice {
	flags := byte(0)
	if meta.KnownLeader {
		flags = answerKnownLeader
	}
	b := appendGeneration([]byte{wireForm, replyError, errorDenial, byte(mvcc.Denied), flags}, meta.Generation)
	return mem.BufferSlice{mem.SliceBuffer(append(b, text[:min(len(text), MaxErrorBytes)]...))}
}

func appendGeneration(b []byte, g mvcc.Generation) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, g.Cluster), g.Recovery)
}

func (r *reader) generation() mvcc.Generation {
	return mvcc.Generation{Known: true, Cluster: r.uvarint(), Recovery: r.uvarint()}
}
