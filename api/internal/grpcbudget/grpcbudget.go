// Package grpcbudget charges the memory of a gRPC server's outgoing messages to a [memory.Budget].
//
// gRPC queues a sent message until the client reads it, which can be long after the handler has
// returned. A handler therefore cannot release the memory reservation itself. Instead, this package
// encodes large messages into buffers that release their reservation when gRPC frees them.
package grpcbudget

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/muster-sd/muster/internal/limit/memory"
)

// Client is a [net.Addr] that gives a gRPC handler access to its connection. The RemoteAddr method
// of the server's connections must return a Client, or a type that embeds one. Each connection must
// call Closed when it is closed.
type Client struct {
	net.Addr
	Closed context.CancelFunc

	open   context.Context
	socket net.Conn
}

// NewClient returns the Client for a new connection.
func NewClient(socket net.Conn) *Client {
	c := &Client{Addr: socket.RemoteAddr(), socket: socket}
	c.open, c.Closed = context.WithCancel(context.Background())
	return c
}

// Abort closes the connection without waiting.
func (c *Client) Abort() { go c.socket.Close() }

func (c *Client) client() *Client { return c }

func clientOf(ctx context.Context) *Client {
	p, _ := peer.FromContext(ctx)
	return p.Addr.(interface{ client() *Client }).client()
}

// TLS returns the TLS state of a gRPC call's connection, or nil if the connection does not use TLS.
// gRPC cannot provide that state, because the listener terminates TLS before gRPC sees the
// connection.
func TLS(ctx context.Context) *tls.ConnectionState {
	if secure, ok := clientOf(ctx).socket.(*tls.Conn); ok {
		return new(secure.ConnectionState())
	}
	return nil
}

// Codec returns the server option that lets a gRPC server send [Encoded] messages.
func Codec() grpc.ServerOption {
	return grpc.ForceServerCodecV2(codec{encoding.GetCodecV2(protocodec.Name)})
}

type codec struct{ encoding.CodecV2 }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(*Encoded); ok {
		return m.Take(), nil
	}
	return c.CodecV2.Marshal(v)
}

// Encoded is an encoded gRPC message. It holds a memory reservation until the message has been sent
// or its connection is closed.
type Encoded struct {
	buffers mem.BufferSlice
	queued  func() bool
}

// Take passes the buffers of the message to the caller, who must free them after sending.
func (m *Encoded) Take() mem.BufferSlice {
	m.queued()
	return m.buffers
}

// Body is the large part of a message.
type Body struct {
	// Bytes is an upper bound on the encoded size of the body.
	Bytes int
	// Key identifies the content, so that identical bodies share one reservation (see
	// [memory.Claim]). It may be nil.
	Key any
	// Parts must yield at least one message. The body is the protobuf merge of all yielded
	// messages. Each part is encoded into one allocation, so keep parts small: large allocations
	// fragment the heap.
	Parts func(yield func(proto.Message) bool)
}

// Encode waits until the budget has room for body, and returns an encoded message with the fields
// of both head and body.
func Encode(ctx context.Context, budget *memory.Budget, head proto.Message, body Body) (*Encoded, error) {
	client := clientOf(ctx)
	reservation, err := budget.Reserve(ctx, memory.Claim{Bytes: body.Bytes, Key: body.Key, Abort: client.Abort})
	if err != nil {
		return nil, err
	}
	// The errors can be ignored. Encoding fails only for invalid UTF-8, and the front ends never
	// put invalid UTF-8 in a large message.
	start, _ := proto.Marshal(head)
	pieces := reservation.Data(func() (pieces [][]byte) {
		for part := range body.Parts {
			piece, _ := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, minPooled), part)
			pieces = append(pieces, piece)
		}
		return pieces
	})
	// Normally the reservation is released when gRPC frees the last buffer. But gRPC does not free
	// the buffers of a closed connection, or a message that it never received. Release the
	// reservation in those cases too.
	sent := context.AfterFunc(client.open, reservation.Release)
	release := releaser(func() {
		sent()
		reservation.Release()
	})
	buffers, last := mem.BufferSlice{mem.SliceBuffer(start)}, pieces[len(pieces)-1]
	// gRPC also does not free a buffer whose stream was reset while the buffer was being queued.
	// The garbage collector then triggers the release.
	runtime.AddCleanup(&last, func(r releaser) { r() }, release)
	for _, piece := range pieces[:len(pieces)-1] {
		buffers = append(buffers, mem.SliceBuffer(piece))
	}
	return &Encoded{append(buffers, mem.NewBuffer(&last, release)), context.AfterFunc(ctx, release)}, nil
}

// Message prepares m for sending. It returns m itself if m is small enough to need no reservation,
// and otherwise an [Encoded] message.
func Message(ctx context.Context, budget *memory.Budget, m proto.Message) (any, error) {
	size := proto.Size(m)
	if size <= memory.Small {
		return m, nil
	}
	return Encode(ctx, budget, &emptypb.Empty{}, Body{Bytes: size, Parts: func(yield func(proto.Message) bool) { yield(m) }})
}

// minPooled is the minimum capacity of the buffers that Encode creates. It is large enough that
// gRPC returns such a buffer to its pool, which is what releases the reservation.
const minPooled = 2 << 10

// releaser is a gRPC buffer pool that stores nothing. It calls its function when gRPC returns a
// buffer.
type releaser func()

func (releaser) Get(int) *[]byte { return nil }
func (r releaser) Put(*[]byte)   { r() }
