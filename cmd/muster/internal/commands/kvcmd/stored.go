package kvcmd

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/kv"
)

// storedKeys has the keys under a prefix, by their paths. A path is a key without the prefix.
type storedKeys map[string]*storedKey

// storedKey is an element of a list with ?show-ttl.
type storedKey struct {
	api.KVPair
	TTL string // empty if the key does not expire
}

func storedKeyOf(e *kv.Entry) *storedKey {
	key := &storedKey{Key: e.Key, Value: e.Value, Flags: e.Flags, Session: e.Session}
	if e.TTL != 0 {
		key.TTL = e.TTL.String()
	}
	return key
}

// warnIfTransient tells the user of an export that the key is locked or will expire, because its copy
// is an ordinary key.
func (k *storedKey) warnIfTransient(stderr io.Writer) {
	if k.Session != "" {
		fmt.Fprintf(stderr, "The key %q is locked by the session %s. The export has no lock.\n", k.Key, cli.Printable(k.Session))
	}
	if k.TTL != "" {
		fmt.Fprintf(stderr, "The key %q has a TTL of %s. The export has no TTL.\n", k.Key, cli.Printable(k.TTL))
	}
}

// listParameters returns the query of a list of keys. at is the version to read, or "" for the current one.
func listParameters(at string) url.Values {
	parameters := url.Values{"recurse": {""}, "show-ttl": {""}}
	if at != "" {
		parameters.Set("at", at)
	}
	return parameters
}

// readStored returns the keys under prefix and the index of the prefix, both from one read. The
// prefix must not begin with a slash. at is as for [listParameters].
func readStored(connection *cli.Connection, prefix, at string) (storedKeys, uint64, error) {
	keys, err := connection.KV()
	if err != nil {
		return nil, 0, err
	}
	var pairs []*storedKey
	if err := keys.Do(http.MethodGet, prefix, listParameters(at), nil, &pairs); err != nil {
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
