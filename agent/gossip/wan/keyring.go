package wan

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// keyRequest is a keyring operation for the LAN pool of one datacenter.
type keyRequest struct {
	Change gossip.KeyChange
	Key    []byte
	// DryRun only reports the members on which the change would fail.
	DryRun bool
}

// keyHolder is one gossip member's response to a keyring operation.
type keyHolder struct {
	Node   string
	Server bool     `json:",omitempty"`
	Keys   [][]byte `json:",omitempty"`
	Error  string   `json:",omitempty"`
}

// ChangeKeys applies a keyring operation in every datacenter. It activates or removes a key only
// after a dry run has succeeded in all datacenters, because a datacenter that missed the change
// would be cut off. No separate step is needed for the WAN pool, because each server uses one
// keyring for both pools. The counts for the WAN pool are derived from the servers' responses.
func (f *Federation) ChangeKeys(ctx context.Context, token string, change apitype.KeyChange, key []byte) ([]apitype.DatacenterKeys, error) {
	datacenters := []string{f.Pool.config.Datacenter}
	if f.Pool.lan.Encrypted() {
		known, err := f.Coordinates(ctx)
		if err != nil {
			return nil, err
		}
		for _, entry := range known {
			if entry.Datacenter != datacenters[0] {
				datacenters = append(datacenters, entry.Datacenter)
			}
		}
		slices.Sort(datacenters[1:])
	}
	changes := map[apitype.KeyChange]gossip.KeyChange{apitype.InstallKey: gossip.InstallKey, apitype.UseKey: gossip.UseKey, apitype.RemoveKey: gossip.RemoveKey}
	if len(datacenters) > 1 && (change == apitype.UseKey || change == apitype.RemoveKey) {
		if results := f.changeAll(ctx, datacenters, token, keyRequest{changes[change], key, true}); slices.ContainsFunc(results, failed) {
			for i, r := range results {
				if r.Err != nil {
					results[i].Err = fmt.Errorf("%w; nothing was changed in any datacenter", r.Err)
				}
			}
			return results, nil
		}
	}
	return f.changeAll(ctx, datacenters, token, keyRequest{changes[change], key, false}), nil
}

func failed(keys apitype.DatacenterKeys) bool {
	return keys.Err != nil || slices.ContainsFunc(keys.Holders, func(h apitype.KeyHolder) bool { return h.Err != nil })
}

func (f *Federation) changeAll(ctx context.Context, datacenters []string, token string, r keyRequest) []apitype.DatacenterKeys {
	out := make([]apitype.DatacenterKeys, len(datacenters))
	var group sync.WaitGroup
	for i, dc := range datacenters {
		group.Go(func() {
			holders, err := f.changeIn(ctx, dc, token, r)
			out[i] = apitype.DatacenterKeys{Datacenter: dc, Err: err}
			for _, h := range holders {
				holder := apitype.KeyHolder{Node: h.Node, Server: h.Server, Keys: h.Keys}
				if h.Error != "" {
					holder.Err = errors.New(h.Error)
				}
				out[i].Holders = append(out[i].Holders, holder)
			}
		})
	}
	group.Wait()
	return out
}

func (f *Federation) changeIn(ctx context.Context, dc, token string, r keyRequest) ([]keyHolder, error) {
	if dc == f.Pool.config.Datacenter {
		return f.changeLocal(ctx, r), nil
	}
	primary := f.Pool.lan.Keys().Keys[0]
	request, err := seal(primary, r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, keyringTimeout)
	defer cancel()
	response, err := f.Remote.Call(ctx, mvcc.ReadOptions{Datacenter: dc, Token: token}, method.Keyring, "", request)
	if err != nil {
		return nil, err
	}
	return unseal[[]keyHolder](primary, response)
}

func (f *Federation) changeLocal(ctx context.Context, r keyRequest) []keyHolder {
	change := r.Change
	if r.DryRun {
		change = gossip.KeysStay
	}
	var out []keyHolder
	for _, h := range f.Pool.lan.ChangeKeys(ctx, change, r.Key) {
		if r.DryRun && h.Err == nil {
			h.Err = r.Change.Check(h.Keys, r.Key)
		}
		holder := keyHolder{Node: h.Name, Server: h.IsServer, Keys: h.Keys}
		if h.Err != nil {
			holder.Error = h.Err.Error()
		}
		out = append(out, holder)
	}
	return out
}

// ServeKeyring handles [method.Keyring]. The request and the response are encrypted with a gossip
// key, because the server port may have neither TLS nor ACLs.
func (f *Federation) ServeKeyring(ctx context.Context, call *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	if len(body) > maxKeyRequest {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("the keyring request has %d bytes; the limit is %d", len(body), maxKeyRequest)}
	}
	for _, key := range f.Pool.lan.Keys().Keys {
		r, err := unseal[keyRequest](key, body)
		if err != nil {
			continue
		}
		want := acl.Write
		if r.Change == gossip.KeysStay {
			want = acl.Read
		}
		if err := f.ACLs.AuthorizeRemote(ctx, call.Token, acl.Keyring, "", want); err != nil {
			return err
		}
		response, err := seal(key, f.changeLocal(ctx, r))
		if err != nil {
			return err
		}
		return send(rpc.Reply{Body: response})
	}
	return &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("server %s does not have the caller's primary gossip key", f.Pool.config.NodeName)}
}

// sealContext is the additional authenticated data of keyring RPCs. It keeps other messages that
// are encrypted with a gossip key from being accepted as keyring RPCs.
const sealContext = "muster keyring rpc"

func seal[T keyRequest | []keyHolder](key []byte, value T) ([]byte, error) {
	aead, err := gossip.NewAEAD(key)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(value)
	return aead.Seal(nil, nil, text, []byte(sealContext)), err
}

func unseal[T keyRequest | []keyHolder](key, sealed []byte) (value T, err error) {
	aead, err := gossip.NewAEAD(key)
	if err != nil {
		return value, err
	}
	text, err := aead.Open(nil, nil, sealed, []byte(sealContext))
	if err == nil {
		err = json.Unmarshal(text, &value)
	}
	return value, err
}
