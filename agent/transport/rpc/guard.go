package rpc

import (
	"context"
	"errors"
)

// Guard decides whether a call may use one connection. For a command, r has no Query, and its only
// option is [ApplyRequest.Datacenter]. A guard can ask the server first, with the function call,
// which uses the same connection and bypasses the guard. If the guard returns an error, the call
// fails as [Unsent].
type Guard func(ctx context.Context, r *QueryRequest, call func(ctx context.Context, query []byte) ([]byte, error)) error

// Witness creates the guards of a client agent's connections.
type Witness interface {
	// Guard returns the guard for a new connection to a server at an address.
	Guard(id, address string) Guard
}

// guardedDialer returns a dialer for one connection to a server, and that connection's guard if the
// client has a witness. The dialer uses exactly the address for which the guard was created.
func (c *Client) guardedDialer(to string) (Dialer, Guard) {
	dialer := c.cfg.Dialer
	if c.cfg.Witness == nil {
		return dialer, nil
	}
	address, err := dialer.Servers.Resolve(to)
	dialer.Servers = FixedAddress{address, err}
	return dialer, c.cfg.Witness.Guard(to, address)
}

// permit returns an error if the connection's guard rejects a call.
func (c *Client) permit(ctx context.Context, to string, conn *clientConn, r *QueryRequest) error {
	if conn.guard == nil {
		return nil
	}
	err := conn.guard(ctx, r, func(ctx context.Context, query []byte) (body []byte, _ error) {
		err := c.query(ctx, conn, &request{from: c.cfg.ID}, &QueryRequest{Query: query}, func(reply Reply) error {
			body = append(body, reply.Body...)
			return nil
		})
		if err != nil {
			return nil, translateError(ctx, to, err)
		}
		return body, nil
	})
	if err == nil {
		return nil
	}
	if l, ok := errors.AsType[*lost](err); ok {
		err = l.err // only the guard's own call was lost
	}
	return &unsent{err}
}
