package method

import (
	"context"
	"encoding/json"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Handler serves one RPC. body is the request without its leading method number.
type Handler func(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error

// SendJSON replies with a value as JSON.
func SendJSON(send func(rpc.Reply) error, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: b})
}

// PieceSize is the size in bytes of the chunks in which snapshots are transferred.
const PieceSize = 256 << 10

// Writer sends what is written to it to another agent, in chunks.
type Writer struct {
	Meta mvcc.Meta
	Send func(rpc.Reply) error
}

// Write sends b.
func (w *Writer) Write(b []byte) (int, error) {
	for done := 0; done < len(b); {
		n := min(len(b)-done, PieceSize)
		if err := w.Send(rpc.Reply{Meta: w.Meta, Body: append([]byte(nil), b[done:done+n]...), More: true}); err != nil {
			return done, err
		}
		done += n
	}
	return len(b), nil
}
