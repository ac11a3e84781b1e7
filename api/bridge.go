package api

import (
	"net/http"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
)

const textMissingBridge = "Missing bridge name"

// bridgeInfo is the JSON form of a bridge, which copies instances from another registry into the
// catalog.
type bridgeInfo struct {
	Name      string
	Format    bridge.Format
	Path      string
	Host      string `json:",omitempty"`
	Node      string
	Instances int
	bridge.Status
	CreateIndex uint64
	ModifyIndex uint64
}

func setBridge(c *call) (any, error) {
	var body struct{ Format, Path, Token, Host, CACert, ServiceAccountJWT string }
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	d := bridge.Definition{Name: c.rest, Format: bridge.Format(body.Format), Path: body.Path, Token: acl.Secret(body.Token)}
	d.Host, d.CACert, d.ServiceAccountJWT = body.Host, body.CACert, acl.Secret(strings.TrimSpace(body.ServiceAccountJWT))
	if err := d.Validate(); err != nil {
		return nil, badRequest("%v", err)
	}
	_, err := c.apply(c.datacenter(), &bridge.Set{Definition: d.WithZooKeeperIdentity()})
	return true, invalidAs400(err)
}

func deleteBridge(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingBridge)
	}
	result, err := c.apply(c.datacenter(), &bridge.Delete{Name: c.rest})
	return result.OK, err
}

func readBridge(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingBridge)
	}
	found, err := c.bridges(c.rest)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, refuse(http.StatusNotFound, "Bridge %.100q does not exist", c.rest)
	}
	return found[0], nil
}

func listBridges(c *call) (any, error) { return c.bridges("") }

func (c *call) bridges(name string) ([]bridgeInfo, error) {
	found, _, err := readAndSetMeta[[]bridge.Info](c, &bridge.List{Name: name}, true)
	if err != nil {
		return nil, err
	}
	out := make([]bridgeInfo, len(found))
	for i, info := range found {
		b := info.Bridge
		b.Status.Skipped = append([]bridge.Skipped{}, b.Status.Skipped...) // encode as [], not null
		out[i] = bridgeInfo{b.Name, b.Format, b.Path, b.Host, b.NodeName(), info.Instances, b.Status, b.CreateIndex, b.ModifyIndex}
	}
	return out, nil
}
