package membership

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"

	"github.com/muster-sd/muster/agent/cluster/recovery"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// Keyring lists the gossip keys that this agent can prove; see gossip.Pool.
type Keyring interface{ ProvenKeys() [][]byte }

// Outside calls servers that need not be in this agent's gossip pool, and may belong to any cluster.
type Outside struct {
	// Dialer opens the connections. Its fields Servers and Keys are ignored, because each call has
	// its own address and key.
	Dialer  rpc.Dialer
	Keyring Keyring
}

// Call sends one RPC to the server with the given node ID and address, on a new connection. It tries
// to prove each of the gossip keys in turn, because gossip cannot tell which key such a server has.
// If the server refuses them all, the last try has no proof, which is enough for a plain status
// request. That reveals nothing, because these requests carry no token.
func (o *Outside) Call(ctx context.Context, id, address string, query []byte) ([]byte, error) {
	for _, key := range o.Keyring.ProvenKeys() {
		body, err := o.callWithKey(ctx, id, address, key, query)
		if _, refused := errors.AsType[*rpc.HandshakeError](err); !refused {
			return body, err
		}
	}
	return o.callWithKey(ctx, id, address, nil, query)
}

func (o *Outside) callWithKey(ctx context.Context, id, address string, key, query []byte) (body []byte, err error) {
	d := o.Dialer
	d.Servers, d.Keys = rpc.FixedAddress{Address: address}, rpc.FixedKey(key)
	client := rpc.NewClient(rpc.ClientConfig{Dialer: d, Logger: slog.New(slog.DiscardHandler)})
	defer client.Close()
	err = client.Query(ctx, id, &rpc.QueryRequest{From: d.ID, Forwarded: true, Query: query}, func(r rpc.Reply) error {
		body = append(body, r.Body...)
		return nil
	})
	return body, err
}

// RecoveryStatus is like [Inspector.RecoveryStatus], for the server at an address.
func (o *Outside) RecoveryStatus(ctx context.Context, id, address string) (recovery.Status, error) {
	stats, err := o.status(ctx, id, address, nil)
	return stats.forRecovery(), err
}

func (o *Outside) status(ctx context.Context, id, address string, request []byte) (out ServerStats, err error) {
	body, err := o.Call(ctx, id, address, method.Stats.Request(request))
	if err == nil {
		err = json.Unmarshal(body, &out)
	}
	return out, err
}
