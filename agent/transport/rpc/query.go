package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
)

// callbackError wraps an error from the caller's callback, so that it is not mistaken for a failure
// of the call.
type callbackError struct{ error }

// Query sends a query to the server whose node ID is to, and passes each reply to each. If each
// returns an error, Query ends the call and returns that error.
func (c *Client) Query(ctx context.Context, to string, r *QueryRequest, each func(Reply) error) error {
	head := request{from: r.From, token: r.Token, datacenter: r.Options.Datacenter, forwarded: r.Forwarded, options: r.Options, have: r.Have}
	do := func(conn *clientConn) error {
		if err := c.permit(ctx, to, conn, r); err != nil {
			return err
		}
		return c.query(ctx, conn, &head, r, each)
	}
	if r.Expires {
		return c.callExpiring(ctx, expiringCall{to, &head, r.Attempt, len(r.Query), r.Short, do})
	}
	return c.call(ctx, to, &head, len(r.Query), r.Short, do)
}

// query sends a query on a connection, and passes each reply to each.
func (c *Client) query(ctx context.Context, conn *clientConn, head *request, r *QueryRequest, each func(Reply) error) (err error) {
	watchConn(ctx, conn)
	streaming, s := newReplyStream(ctx, conn, r.Sharing != Unshared)
	defer s.close()
	buf, first := head.append(newHead(headRoom+head.stringBytes(), len(r.Query)), true, len(r.Query), MaxMessageBytes)
	desc := &oneMessage
	if first < len(r.Query) {
		desc = &service.Streams[1]
	}
	if s.ClientStream, err = conn.grpc.NewStream(streaming, desc, queryMethod); err != nil {
		return err
	}
	if err := sendParts(s.ClientStream, joined(buf, r.Query[:first]), r.Query[first:]); err != nil {
		return err
	}
	return c.receiveReplies(ctx, &s, r, each)
}

// oneMessage is the stream description for a query that fits into one message. gRPC then ends the
// request together with that message.
var oneMessage = grpc.StreamDesc{StreamName: "Query", ServerStreams: true}

// replyStream is the gRPC stream on which the replies to a query arrive.
type replyStream struct {
	grpc.ClientStream
	conn   *clientConn
	cancel context.CancelFunc
	// detach lets the stream outlive its call, and makes the caller responsible for calling cancel.
	// It returns false if the call has already been canceled. It is nil unless the stream is
	// detachable.
	detach func() bool
}

// newReplyStream returns the context for a new stream, which ends with ctx unless it is detached.
func newReplyStream(ctx context.Context, conn *clientConn, detachable bool) (context.Context, replyStream) {
	if !detachable {
		streaming, cancel := context.WithCancel(ctx)
		return streaming, replyStream{conn: conn, cancel: cancel}
	}
	streaming, cancel := context.WithCancel(context.WithoutCancel(ctx))
	return streaming, replyStream{conn: conn, cancel: cancel, detach: context.AfterFunc(ctx, cancel)}
}

// close cancels the stream, unless it has been detached.
func (s *replyStream) close() {
	if s.detach == nil || s.detach() {
		s.cancel()
	}
}

// receiveReplies reassembles replies from their messages and passes them to each, until the stream
// ends.
func (c *Client) receiveReplies(ctx context.Context, s *replyStream, r *QueryRequest, each func(Reply) error) error {
	var b body
	var now reply
	building := false
	for {
		var in message
		if err := s.RecvMsg(&in); err != nil {
			if errors.Is(err, io.EOF) && building {
				return fmt.Errorf("%w: the response ends after %d of %d bytes", errMalformed, len(b.data), b.total)
			}
			return ignoreEOF(err)
		}
		r.progress()
		p, err := decodeReply(in.first())
		switch {
		case err != nil:
		case p.kind == replyError:
			err = p.err
		case p.kind == replyAnswer && !building && r.Sharing != Unshared && p.total > LargeBytes:
			first := in.copyFrom(p.part)
			in.free()
			large, err := c.receiveLarge(ctx, s, r, p, first)
			if err != nil {
				return err
			}
			return deliver(each, Reply{Meta: p.meta, Large: large})
		case p.kind == replyAnswer && !building:
			now = p
			b.begin(&in, p.part, p.total)
		case p.kind == replyPart && building:
			err = b.add(&in, p.part)
		default:
			err = unexpectedMessage(p.kind)
		}
		in.free()
		if err != nil {
			return err
		}
		if building = !b.complete(); building {
			continue
		}
		if err := deliver(each, Reply{Meta: now.meta, Body: b.data, More: now.more, Same: now.same}); err != nil {
			return err
		}
		b = body{}
	}
}

// deliver passes a reply to the caller's callback.
func deliver(each func(Reply) error, r Reply) error {
	if err := each(r); err != nil {
		return callbackError{err}
	}
	return nil
}

func unexpectedMessage(kind byte) error {
	return fmt.Errorf("%w: unexpected message type %d in a response", errMalformed, kind)
}
