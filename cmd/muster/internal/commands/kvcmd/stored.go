package kvcmd

import (
	"fmt"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// storedKeys has the keys under a prefix, by their paths. A path is a key without the prefix.
type storedKeys map[string]*api.KVPair

// readStored returns the keys under prefix and the index of the prefix, both from one read. The
// prefix must not begin with a slash.
func readStored(connection *cli.Connection, prefix string) (storedKeys, uint64, error) {
	keys, err := connection.KV()
	if err != nil {
		return nil, 0, err
	}
	pairs, err := keys.List(prefix)
	if err != nil {
		return nil, 0, err
	}
	if len(pairs) == 0 {
		return storedKeys{}, client.EmptyPrefixIndex, nil
	}
	stored := make(storedKeys, len(pairs))
	for _, pair := range pairs {
		path, ok := strings.CutPrefix(pair.Key, prefix)
		if !ok {
			return nil, 0, fmt.Errorf("the response contains the key %q, which is not under the prefix", pair.Key)
		}
		stored[path] = pair
	}
	return stored, keys.Index, nil
}
