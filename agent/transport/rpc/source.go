package rpc

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/internal/mvcc"
)

// This file sends replies, including those whose bodies are not in memory.

// Digest identifies the content of a reply among all replies to the same query. Zero means unknown.
type Digest [sha256.Size]byte

// Source is a body that a server encodes while it sends it, at the pace at which the caller reads.
type Source struct {
	// Size is the number of bytes that Write writes.
	Size  int
	Write func(io.Writer) error
}

// NewReply returns a Reply with the body that write writes. The Reply has a Body if the body has at
// most [LargeBytes] or keep bytes. Otherwise it has a Source, which calls write again, so write must
// always write the same bytes. A body of more than LargeBytes gets its SHA-256 as the Digest.
func NewReply(write func(io.Writer) error, keep int) (Reply, error) {
	m := measurer{keep: max(keep, LargeBytes)}
	if err := write(&m); err != nil {
		return Reply{}, err
	}
	var r Reply
	switch {
	case m.size > m.keep:
		r.Source = &Source{m.size, write}
	case len(m.kept) == 1:
		r.Body = m.kept[0]
	default:
		r.Body = bytes.Join(m.kept, nil)
	}
	if m.hash != nil {
		r.Digest = Digest(m.hash.Sum(nil))
	}
	return r, nil
}

// measurer counts the bytes that are written to it. It stores them unless there are more than keep,
// and hashes them if there are more than [LargeBytes].
type measurer struct {
	size, keep int
	kept       [][]byte
	hash       hash.Hash
}

func (m *measurer) Write(b []byte) (int, error) {
	m.size += len(b)
	if m.size > LargeBytes {
		if m.hash == nil {
			m.hash = sha256.New()
			for _, earlier := range m.kept {
				_, _ = m.hash.Write(earlier)
			}
		}
		_, _ = m.hash.Write(b)
	}
	if m.size > m.keep {
		m.kept = nil
	} else {
		m.kept = append(m.kept, bytes.Clone(b))
	}
	return len(b), nil
}

// sendReply sends one reply, in as many messages as it takes.
func sendReply(stream grpc.ServerStream, r Reply) error {
	if r.Large != nil {
		r.Source, r.Digest = r.Large.source(), r.Large.digest
	}
	size := r.Size()
	if size > maxReplyBytes {
		return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf(
			"the response has %d bytes, the limit is %d for the agent that forwarded the request; request less data or query the leader directly", size, maxReplyBytes)}
	}
	a := answer{meta: r.Meta, more: r.More, same: r.Same}
	if size > LargeBytes {
		a.digest = r.Digest
	}
	head, first := a.append(newHead(headRoom, size), size, partBytes)
	var err error
	if r.Source != nil {
		err = sendSource(stream, head, r.Source)
	} else {
		err = sendBody(stream, head, r.Body, first)
	}
	if a.digest != (Digest{}) && stream.Context().Err() != nil {
		return nil // not a failure: a caller cancels the transfer of a body that it already has
	}
	return err
}

// sendBody sends head with the first bytes of body, and then the rest of body. It does not copy
// body, so many calls can send the same bytes without using more memory.
func sendBody(stream grpc.ServerStream, head, body []byte, first int) error {
	err := stream.SendMsg(joined(head, body[:first]))
	for rest := body[first:]; len(rest) > 0 && err == nil; {
		part := rest[:min(len(rest), partBytes-2)]
		rest = rest[len(part):]
		err = stream.SendMsg(joined(append(newHead(2, len(part)), wireFormat, replyPart), part))
	}
	return err
}

// sendSource sends head, followed by the body that s writes.
func sendSource(stream grpc.ServerStream, head []byte, s *Source) error {
	w := &partWriter{stream: stream}
	w.begin(head...)
	if err := s.Write(w); err != nil {
		return cmp.Or(w.err, err)
	}
	if w.written != s.Size {
		return fmt.Errorf("a response of %d bytes was announced, but %d were encoded", s.Size, w.written)
	}
	return w.send()
}

// partWriter splits a body into messages of partBytes. It sends a message only when more data
// follows, so the caller must send the last one.
type partWriter struct {
	stream  grpc.ServerStream
	message *[]byte // from gRPC's buffer pool, to which gRPC returns it after sending
	written int
	err     error
}

// begin starts a new message with the given header.
func (w *partWriter) begin(head ...byte) {
	w.message = mem.DefaultBufferPool().Get(partBytes)
	*w.message = append((*w.message)[:0], head...)
}

func (w *partWriter) send() error {
	w.err = w.stream.SendMsg(mem.BufferSlice{mem.NewBuffer(w.message, mem.DefaultBufferPool())})
	return w.err
}

func (w *partWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		if w.err != nil {
			return 0, w.err
		}
		if len(*w.message) == partBytes {
			_ = w.send()
			w.begin(wireFormat, replyPart)
			continue
		}
		n := min(len(rest), partBytes-len(*w.message))
		*w.message, rest = append(*w.message, rest[:n]...), rest[n:]
	}
	w.written += len(b)
	return len(b), nil
}
