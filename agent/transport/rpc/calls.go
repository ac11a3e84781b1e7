package rpc

import (
	"context"
	"errors"

	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ApplyRequest asks a server to append a command to the Raft log.
type ApplyRequest struct {
	// From is the node ID of the calling agent. It has at most [MaxIDBytes] bytes.
	From string
	// Datacenter is the datacenter in which to apply the command. Empty means the server's own.
	Datacenter string
	// Token is the secret of the caller's ACL token.
	Token string
	// Forwarded is set if another server has forwarded the request. The receiver must then handle
	// it or fail, and must not forward it again.
	Forwarded bool
	// Remote is set by the receiving server if the caller is in another datacenter.
	Remote bool
	// Attempt holds the write's ID and expiry.
	Attempt attempt.Attempt
	// Command is the encoded log entry, of at most [MaxRequestBytes] bytes. It must not be modified
	// once the call has begun.
	Command []byte
}

// QueryRequest asks a server for one reply, or for a stream of replies.
type QueryRequest struct {
	// From is the caller's node ID, and Token is its ACL token. Forwarded is set if another server
	// has forwarded the request, so that it is not forwarded again.
	From      string
	Token     string
	Forwarded bool
	// Options holds the consistency mode and the parameters of a blocking query.
	Options mvcc.ReadOptions
	// Short is set by a caller that expects a prompt reply. The client then monitors the
	// connection, and ends the call if the server is unresponsive; see [Silence].
	Short bool
	// Expires is set by the caller if the call has side effects. The server then rejects the call
	// if it arrives late, as it does with a command.
	Expires bool
	// Attempt holds the expiry of such a call. A server that passes the call on must pass this on too.
	Attempt attempt.Attempt
	// Client reports that the caller is known not to be a server of this cluster. The receiving
	// server sets it. It can tell client agents only by their certificates, or by a missing proof
	// of the gossip key.
	Client bool
	// Remote is set by the receiving server if the caller is in another datacenter. It implies
	// Client.
	Remote bool
	// Have identifies the result that the caller has cached, or is zero. If that result is still
	// current, the server may reply with [Reply.Same] instead of a body.
	Have Stamp
	// Sharing, Hedge and Progress concern only the calling side, and are not sent. Sharing says how
	// the caller uses a large body. It may be set only for a query with a single reply.
	Sharing Sharing
	// Hedge is the same for all attempts of one read, or nil. It applies only to a [Reply.Large].
	Hedge *Hedge
	// Progress, unless it is nil, is called whenever a part of a reply arrives. It must not block.
	Progress func()
	// Query is the encoded query, of at most [MaxRequestBytes] bytes. It must not be modified once
	// the call has begun.
	Query []byte
}

func (r *QueryRequest) progress() {
	if r.Progress != nil {
		r.Progress()
	}
}

// Stamp identifies a version of a query's result on one server, by the index and the epoch (Epoch)
// of its [mvcc.Meta]. While both numbers are unchanged, the result is unchanged.
type Stamp struct{ Index, Epoch uint64 }

// Reply is one response to a query.
type Reply struct {
	// Meta holds the result's index and other metadata.
	Meta mvcc.Meta
	// Body is the encoded result, which must be smaller than 2 GiB (but see [MaxBodyBytes]). A
	// handler must not modify it after passing it to send. On the calling side, it belongs to the
	// caller.
	Body []byte
	// Source replaces Body if a handler sets it.
	Source *Source
	// Digest lets the caller share a large Body or Source with other calls, if a handler sets it. A
	// handler may give two replies to one query the same Digest only if either can replace the other.
	Digest Digest
	// Large replaces Body on the calling side if the body is large, and the request has set
	// [QueryRequest.Sharing]. With [ShareEncoded], a handler may pass such a Reply on to its own caller.
	Large *Large
	// Same reports that the result is the one that [QueryRequest.Have] identifies. Body is then
	// empty.
	Same bool
	// More reports that the result continues in further replies. This package transmits the flag,
	// but does not interpret it.
	More bool
}

// Size returns the length of the reply's body in bytes.
func (r *Reply) Size() int {
	switch {
	case r.Large != nil:
		return r.Large.size
	case r.Source != nil:
		return r.Source.Size
	}
	return len(r.Body)
}

// Handler serves the calls of other agents. Its methods must be safe for concurrent use, and must
// return soon after their context is done.
type Handler interface {
	// Apply executes a command and returns its result.
	Apply(ctx context.Context, r *ApplyRequest) (result []byte, err error)
	// Query executes a query, and passes any number of replies to send. send blocks if the caller
	// reads too slowly, and fails if the caller has disconnected.
	Query(ctx context.Context, r *QueryRequest, send func(Reply) error) error
}

// ErrDeposed is the cause with which a server cancels its call to a former leader.
var ErrDeposed = errors.New("the server is no longer the leader")

// unsent wraps the error of a call that certainly had no effect on the server.
type unsent struct{ err error }

func (u *unsent) Error() string { return u.err.Error() }
func (u *unsent) Unwrap() error { return u.err }

// Unsent reports whether a failed call certainly had no effect on the server, so that it is safe to
// try another server. That is the case if:
//
//   - no connection could be established;
//   - the server refused the connection's handshake, in which case err wraps a [HandshakeError];
//   - the server was already known to be unresponsive; or
//   - the server rejected the call before its handler saw it.
func Unsent(err error) bool {
	_, ok := errors.AsType[*unsent](err)
	return ok
}

// lost wraps the error of a call during which the connection broke or the server became
// unresponsive.
type lost struct{ err error }

func (l *lost) Error() string { return l.err.Error() }
func (l *lost) Unwrap() error { return l.err }

// Lost reports whether the connection broke, or the server became unresponsive, during a call. The
// server may or may not have executed the call. It is safe to repeat a read.
func Lost(err error) bool {
	_, ok := errors.AsType[*lost](err)
	return ok
}
