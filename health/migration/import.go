package migration

import (
	"errors"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// Import atomically writes and deletes copies of Consul's objects.
type Import struct {
	Epoch         uint64           `codec:"Epoch"`
	Keys          []Key            `codec:"Keys,omitempty"`
	DeleteKeys    []string         `codec:"DeleteKeys,omitempty"`
	ACL           acl.Import       `codec:"ACL"`
	Queries       []prepared.Query `codec:"Queries,omitempty"`
	DeleteQueries []string         `codec:"DeleteQueries,omitempty"`
	// Register is applied before Deregister. Both skip an existing node that belongs to this
	// cluster. That includes a copy from Consul whose agent has joined Muster since the caller read
	// the catalog.
	Register   []health.Register    `codec:"Register,omitempty"`
	Deregister []catalog.Deregister `codec:"Deregister,omitempty"`
}

// Key is the part of a KV entry that is copied.
type Key struct {
	Key       string `codec:"Key"`
	Value     []byte `codec:"Value,omitempty"`
	Flags     uint64 `codec:"Flags,omitempty"`
	LockIndex uint64 `codec:"LockIndex,omitempty"`
}

// Validate normalizes and validates the import without reading the state.
func (c *Import) Validate() error {
	if slices.ContainsFunc(c.Keys, func(k Key) bool { return k.Key == "" }) {
		return errors.New("cannot import a key without a name")
	}
	for _, q := range c.Queries {
		err := q.Validate()
		if !acl.IsUUID(q.ID) || q.Session != "" {
			err = errors.New("it must have a UUID in lower case and no session")
		}
		if err != nil {
			return fmt.Errorf("cannot import the prepared query %.256q: %v", q.Name, err)
		}
	}
	for i := range c.Register {
		r := &c.Register[i]
		err := r.Normalize()
		if r.Node.Meta[Mirror] != FromConsul {
			err = errors.New("it lacks the metadata " + Mirror + "=" + FromConsul)
		}
		if err != nil {
			return fmt.Errorf("cannot import the node %.256q: %v", r.Node.Name, err)
		}
	}
	return c.ACL.Validate()
}

// Admit returns an error if c's epoch is not the current [Status.Epoch], or if c changes a key that
// Muster already owns.
func (t *Table) Admit(c *Import) error {
	s := t.Status()
	if err := s.checkEpoch(c.Epoch); err != nil {
		return err
	}
	names := slices.Clone(c.DeleteKeys)
	for _, k := range c.Keys {
		names = append(names, k.Key)
	}
	for _, name := range names {
		if p := s.Covering(name); p != nil {
			return conflict("muster migrate cannot import the key %.256q: the prefix %q was handed over", name, p.Name)
		}
	}
	return nil
}
