package operator

import (
	"context"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
)

// Keyring adapts the gossip keyring of a pool to [apitype.Keyring].
type Keyring struct{ Pool *gossip.Pool }

var _ apitype.Keyring = Keyring{}

// Keys returns this agent's gossip keys.
func (k Keyring) Keys() apitype.KeyHolder { return holder(k.Pool.Keys()) }

// ChangeKeys applies a keyring operation to all members of the pool.
func (k Keyring) ChangeKeys(ctx context.Context, change apitype.KeyChange, key []byte) []apitype.KeyHolder {
	changes := map[apitype.KeyChange]gossip.KeyChange{
		apitype.ListKeys: gossip.KeysStay, apitype.InstallKey: gossip.InstallKey, apitype.UseKey: gossip.UseKey, apitype.RemoveKey: gossip.RemoveKey,
	}
	var out []apitype.KeyHolder
	for _, h := range k.Pool.ChangeKeys(ctx, changes[change], key) {
		out = append(out, holder(h))
	}
	return out
}

func holder(h gossip.KeyHolder) apitype.KeyHolder {
	return apitype.KeyHolder{Node: h.Name, Server: h.IsServer, Keys: h.Keys, Err: h.Err}
}
