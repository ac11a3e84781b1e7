package importer

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/imports"
	"github.com/muster-sd/muster/kv/znode"
)

// batch is the body of an import request to Muster's etcd or ZooKeeper store.
type batch struct {
	imports.Step
	Leases []etcd.ImportedLease `json:",omitempty"`
	Keys   []etcd.ImportedKey   `json:",omitempty"`
	Nodes  []znode.ImportedNode `json:",omitempty"`

	items, size int
}

// target is Muster's etcd or ZooKeeper store, which receives the import.
type target struct {
	call    func(method string, parameters url.Values, body, result any) error
	run     string
	root    string // the ZooKeeper subtree to import, or empty
	pending batch
}

func newTarget(c *cli.Connection, config *api.Config, path string) *target {
	return &target{run: rand.Text(), call: func(method string, parameters url.Values, body, result any) error {
		return c.CallJSON(config, method, path, parameters, body, result)
	}}
}

// inventory lists the items that Muster's store holds, together with the state of the import in
// progress.
type inventory struct {
	state *imports.State // nil if no import is in progress
	items map[string]imports.Item
}

// hasData reports whether the target holds a key, or a znode other than the root.
func (in *inventory) hasData() bool {
	for _, item := range in.items {
		if item.Created != 0 {
			return true
		}
	}
	return false
}

func (t *target) list() (*inventory, error) {
	in := &inventory{items: map[string]imports.Item{}}
	parameters := url.Values{}
	if t.root != "" {
		parameters.Set("path", t.root)
	}
	for {
		var page imports.Page
		if err := t.call(http.MethodGet, parameters, nil, &page); err != nil {
			return nil, fmt.Errorf("cannot read Muster's store: %w", err)
		}
		for _, item := range page.Items {
			in.items[string(item.Name)] = imports.Item{Created: item.Created, Digest: item.Digest}
		}
		in.state = page.Import
		if !page.More || len(page.Items) == 0 {
			return in, nil
		}
		parameters.Set("after", base64.StdEncoding.EncodeToString(page.Items[len(page.Items)-1].Name))
	}
}

// begin starts the import, or takes it over from an earlier run, and returns the store's contents.
// It lists the store only after the takeover, because until then a batch from a killed or
// concurrent run could still change the store.
func (t *target) begin(source imports.State) (*inventory, error) {
	if err := t.send(imports.Begin, source); err != nil {
		return nil, err
	}
	return t.list()
}

// add queues a change. It first sends the pending batch if the change would not fit.
func (t *target) add(size int, addTo func(*batch)) error {
	if t.pending.items == imports.MaxBatchItems || t.pending.size+size > batchBytes {
		if err := t.flush(); err != nil {
			return err
		}
	}
	addTo(&t.pending)
	t.pending.items++
	t.pending.size += size
	return nil
}

// delete deletes items from the store, children before their parents and keys before their leases,
// and sends the last batch. It calls queued once for each item.
func (t *target) delete(items map[string]imports.Item, queued func()) error {
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(items))) {
		if err := t.add(len(name), func(b *batch) { b.Delete = append(b.Delete, []byte(name)) }); err != nil {
			return err
		}
		queued()
	}
	return t.flush()
}

func (t *target) flush() error {
	if t.pending.items == 0 {
		return nil
	}
	return t.send(imports.Copy, imports.State{})
}

func (t *target) send(action imports.Action, source imports.State) error {
	b := t.pending
	t.pending, source.Run, source.Root = batch{}, t.run, t.root
	b.Action, b.State = action, source
	if err := t.call(http.MethodPut, url.Values{}, &b, new(bool)); err != nil {
		return fmt.Errorf("the import failed at step %q: %w", action, err)
	}
	return nil
}
