// Package bounded counts the messages of a gRPC server against a [memory.Budget].
//
// gRPC queues a sent message until the client reads it, which can be long after the handler has
// returned. Large messages are therefore encoded here, into buffers that release their reservation when
// gRPC frees them.
package bounded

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

	"github.com/muster-sd/muster/agent/memory"
)

// Client is the remote address of a connection. The server's connections must return it, or a type that
// embeds it, and call Closed when they are closed.
type Client struct {
	net.Addr
	Closed context.CancelFunc

	open   context.Context
	socket net.Conn
}

// NewClient returns the address of a new connection.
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

// TLS returns the TLS state of a call's connection, or nil. gRPC does not know it, because TLS ends in the listener.
func TLS(ctx context.Context) *tls.ConnectionState {
	if secure, ok := clientOf(ctx).socket.(*tls.Conn); ok {
		return new(secure.ConnectionState())
	}
	return nil
}

// Codec is the option that lets a server send an [Encoded] message.
func Codec() grpc.ServerOption {
	return grpc.ForceServerCodecV2(codec{encoding.GetCodecV2(protocodec.Name)})
}

type codec struct{ encoding.CodecV2 }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(*Encoded); ok {
		m.queued()
		return m.buffers, nil
	}
	return c.CodecV2.Marshal(v)
}

// Encoded is a message that holds a reservation until it is sent or its connection is closed.
type Encoded struct {
	buffers mem.BufferSlice
	queued  func() bool
}

// Body is the large part of a message.
type Body struct {
	// Bytes is an upper bound on the size.
	Bytes int
	// Key identifies the content as in [memory.Claim]. It may be nil.
	Key any
	// Parts yields at least one message, and all are merged into the body. Each is one allocation, and large
	// ones fragment the heap.
	Parts func(yield func(proto.Message) bool)
}

// Encode waits for memory, and returns the message that has the fields of head and body. head may be nil.
func Encode(ctx context.Context, budget *memory.Budget, head proto.Message, body Body) (*Encoded, error) {
	client := clientOf(ctx)
	reservation, err := budget.Reserve(ctx, memory.Claim{Bytes: body.Bytes, Key: body.Key, Abort: client.Abort})
	if err != nil {
		return nil, err
	}
	// Encoding fails only for invalid UTF-8, and the front ends send none in a large message.
	start, _ := proto.Marshal(head)
	pieces := reservation.Data(func() (pieces [][]byte) {
		for part := range body.Parts {
			piece, _ := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, minPooled), part)
			pieces = append(pieces, piece)
		}
		return pieces
	})
	// gRPC frees no buffer of a closed connection, nor one that it never received.
	sent := context.AfterFunc(client.open, reservation.Release)
	release := releaser(func() {
		sent()
		reservation.Release()
	})
	buffers, last := mem.BufferSlice{mem.SliceBuffer(start)}, pieces[len(pieces)-1]
	runtime.AddCleanup(&last, func(r releaser) { r() }, release) // nor one whose stream was reset as it was queued
	for _, piece := range pieces[:len(pieces)-1] {
		buffers = append(buffers, mem.SliceBuffer(piece))
	}
	return &Encoded{append(buffers, mem.NewBuffer(&last, release)), context.AfterFunc(ctx, release)}, nil
}

// Message returns m if it is small, and otherwise its encoding.
func Message(ctx context.Context, budget *memory.Budget, m proto.Message) (any, error) {
	size := proto.Size(m)
	if size <= memory.Small {
		return m, nil
	}
	return Encode(ctx, budget, nil, Body{Bytes: size, Parts: func(yield func(proto.Message) bool) { yield(m) }})
}

// minPooled is a capacity at which gRPC returns a buffer to its pool.
const minPooled = 2 << 10

// releaser is the pool to which gRPC returns a buffer.
type releaser func()

func (releaser) Get(int) *[]byte { return nil }
func (r releaser) Put(*[]byte)   { r() }
