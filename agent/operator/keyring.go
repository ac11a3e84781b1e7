package operator

import (
	"context"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api"
)

// Keyring adapts the gossip keyring of a pool to [api.Keyring].
type Keyring struct{ Pool *gossip.Pool }

var _ api.Keyring = Keyring{}

// Keys returns this agent's gossip keys.
func (k Keyring) Keys() api.KeyHolder { return holder(k.Pool.Keys()) }

// ChangeKeys applies a keyring operation to all members of the pool.
func (k Keyring) ChangeKeys(ctx context.Context, change api.KeyChange, key []byte) []api.KeyHolder {
	changes := map[api.KeyChange]gossip.KeyChange{
		api.ListKeys: gossip.KeysStay, api.InstallKey: gossip.InstallKey, api.UseKey: gossip.UseKey, api.RemoveKey: gossip.RemoveKey,
	}
	var out []api.KeyHolder
	for _, h := range k.Pool.ChangeKeys(ctx, changes[change], key) {
		out = append(out, holder(h))
	}
	return out
}

func holder(h gossip.KeyHolder) api.KeyHolder {
	return api.KeyHolder{Node: h.Name, Server: h.IsServer, Keys: h.Keys, Err: h.Err}
}
