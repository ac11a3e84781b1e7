package api

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/text/wording"
)

// keyPool counts how many members of a gossip pool have each key. The pool is either the LAN pool
// of one datacenter, or the WAN pool of all servers.
type keyPool struct {
	WAN         bool
	Datacenter  string
	Segment     string
	Messages    map[string]string `json:",omitempty"`
	Keys        map[string]int
	PrimaryKeys map[string]int
	NumNodes    int

	failures []string
}

// name returns the pool's name in error messages.
func (p *keyPool) name() string {
	if p.WAN {
		return "WAN"
	}
	return p.Datacenter + " (LAN)"
}

// maxRelayFactor is the highest value that the relay-factor parameter accepts. Muster validates the
// parameter, but never relays responses through other members.
const maxRelayFactor = 5

// listKeyring lists the gossip keys of each pool, with the number of members that have each key.
func listKeyring(c *call) (any, error) {
	if err := c.relayFactor(); err != nil {
		return nil, err
	}
	local := false
	if text := c.value("local-only"); text != "" {
		var err error
		if local, err = strconv.ParseBool(text); err != nil {
			return nil, badRequest("Error parsing local-only: %v", err)
		}
	}
	return c.keyPools(apitype.ListKeys, nil, local)
}

// changeKeyring returns a handler that applies a keyring operation to the key in the request body.
func changeKeyring(change apitype.KeyChange) handler {
	return func(c *call) (any, error) {
		var body struct{ Key string }
		if err := c.decode(&body); err != nil {
			return nil, err
		}
		if err := c.relayFactor(); err != nil {
			return nil, err
		}
		if c.value("local-only") != "" {
			return nil, badRequest("Invalid use of local-only: local-only can only be set for list requests")
		}
		key, err := base64.StdEncoding.DecodeString(body.Key)
		if err != nil {
			return nil, keyErrors(fmt.Sprintf("WAN error: %v", err), fmt.Sprintf("%s (LAN) error: %v", c.h.Config.Datacenter, err))
		}
		if _, err := c.keyPools(change, key, false); err != nil {
			return nil, err
		}
		return empty{}, nil
	}
}

// relayFactor validates the relay-factor parameter. The parameter has no effect, because Muster
// contacts every member directly.
func (c *call) relayFactor() error {
	text := c.value("relay-factor")
	if text == "" {
		return nil
	}
	n, err := strconv.Atoi(text)
	switch {
	case err != nil:
		return badRequest("Error parsing relay factor: %v", err)
	case n < 0 || n > maxRelayFactor:
		return badRequest("Invalid relay-factor: Relay factor must be in range: [0, %d]", maxRelayFactor)
	}
	return nil
}

func newKeyPool(datacenter string, wan bool) *keyPool {
	return &keyPool{WAN: wan, Datacenter: datacenter, Keys: map[string]int{}, PrimaryKeys: map[string]int{}}
}

// add counts one member and its keys, and records the member's error, if any.
func (p *keyPool) add(name string, h apitype.KeyHolder) {
	p.NumNodes++
	if h.Err != nil {
		p.failures = append(p.failures, fmt.Sprintf("%s: %v", name, h.Err))
	}
	for i, key := range h.Keys {
		text := base64.StdEncoding.EncodeToString(key)
		p.Keys[text]++
		if i == 0 {
			p.PrimaryKeys[text]++
		}
	}
}

// changeKeys runs a keyring operation in all datacenters, or only in the local one.
func (c *call) changeKeys(change apitype.KeyChange, key []byte, local bool) ([]apitype.DatacenterKeys, error) {
	if local {
		return []apitype.DatacenterKeys{{Datacenter: c.h.Config.Datacenter, Holders: c.h.Keyring.ChangeKeys(c.r.Context(), change, key)}}, nil
	}
	return c.h.Federation.ChangeKeys(c.r.Context(), c.token(), change, key)
}

// keyPools runs a keyring operation and counts the keys by pool. The error names each datacenter
// and member that failed.
func (c *call) keyPools(change apitype.KeyChange, key []byte, local bool) ([]*keyPool, error) {
	results, err := c.changeKeys(change, key, local)
	if err != nil {
		return nil, err
	}
	wan := newKeyPool(c.h.Config.Datacenter, true)
	pools := []*keyPool{wan}
	var failures []string
	for _, result := range results {
		lan := newKeyPool(result.Datacenter, false)
		pools = append(pools, lan)
		if result.Err != nil {
			failures = append(failures, fmt.Sprintf("%s error: %v", lan.name(), result.Err))
		}
		for _, h := range result.Holders {
			lan.add(h.Node, h)
			if h.Server && !local {
				wan.add(h.Node+"."+result.Datacenter, h)
			}
		}
	}
	for _, p := range pools {
		if len(p.failures) > 0 {
			failures = append(failures, fmt.Sprintf("%s error: %d/%d nodes reported failure", p.name(), len(p.failures), p.NumNodes))
			failures = append(failures, p.failures...)
		}
	}
	if len(failures) > 0 {
		return nil, keyErrors(failures...)
	}
	return slices.DeleteFunc(pools, func(p *keyPool) bool { return p.NumNodes == 0 }), nil
}

// keyErrors combines several messages into one error, in the format that clients expect.
func keyErrors(texts ...string) error {
	return refuse(http.StatusInternalServerError, "%s occurred:\n\t* %s\n\n", wording.Count(len(texts), "error", "errors"), strings.Join(texts, "\n\t* "))
}
