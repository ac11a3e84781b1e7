package api

import (
	"encoding/base64"
	"errors"

	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
	"github.com/muster-sd/muster/kv/znode"
)

func importEtcd(c *call) (any, error)      { return c.importStep(new(etcd.Import)) }
func importZooKeeper(c *call) (any, error) { return c.importStep(new(znode.Import)) }

func importedEtcd(c *call) (any, error) {
	return c.importPage(func(after string) any { return &etcd.ImportQuery{After: after} })
}

func importedZooKeeper(c *call) (any, error) {
	return c.importPage(func(after string) any { return &znode.ImportQuery{After: after, Root: c.value("path")} })
}

// importStep decodes one batch of an etcd or ZooKeeper import into cmd, and applies it. The leader
// authorizes the command, but importStep checks for a management token first, so that other callers
// cannot make this agent read such a large body.
func (c *call) importStep(cmd any) (any, error) {
	switch a, err := c.caller(); {
	case err != nil:
		return nil, err
	case a != nil && !a.Management():
		return nil, imports.ErrDenied
	}
	const limit = imports.MaxBatchBytes * 3 / 2 // leaves room for Base64 and field names
	text, err := c.readBody(limit)
	if errors.Is(err, errBodyTooLarge) {
		return nil, tooLarge("The import batch has %s bytes; the limit is %d", c.bodySize(limit), limit)
	}
	if err != nil {
		return nil, err
	}
	if err := c.decodeJSON(textDecodeFailed, text, cmd); err != nil {
		return nil, err
	}
	_, err = c.apply(c.datacenter(), cmd)
	return true, invalidAs400(err)
}

func (c *call) importPage(query func(after string) any) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	after, err := base64.StdEncoding.DecodeString(c.value("after"))
	if err != nil {
		return nil, badRequest("Invalid value for ?after: it must be the Name of an item, in Base64: %v", err)
	}
	page, meta, err := read[*imports.Page](c, o, query(string(after)))
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	return page, nil
}
