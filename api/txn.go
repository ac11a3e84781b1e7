package api

import (
	"net/http"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// TxnOps is the request body of a transaction. The name of this type appears in the error message
// for a body that is not a list, where clients can see it.
type TxnOps []txnOp

// txnOp is one operation of a transaction. At most one of its fields may be set.
type txnOp struct {
	KV      *txnKV
	Node    *txnNode
	Service *txnService
	Check   *txnCheck
}

type txnKV struct {
	Verb    string
	Key     string
	Value   []byte
	Flags   uint64
	Index   uint64
	Session string
	tenancy
}

type txnNode struct {
	Verb string
	Node struct {
		ID              string
		Node            string
		Address         string
		Datacenter      string
		TaggedAddresses map[string]string
		Meta            map[string]string
		PeerName        string
		Locality        *catalog.Locality
		CreateIndex     uint64
		ModifyIndex     uint64
		tenancy
	}
}

type txnService struct {
	Verb    string
	Node    string
	Service struct {
		serviceBody
		tenancy
		// ContentHash and Datacenter are accepted but ignored. They appear in responses, which
		// clients may send back.
		ContentHash, Datacenter string
	}
	tenancy
}

type txnCheck struct {
	Verb  string
	Check struct {
		checkBody
		tenancy
	}
	tenancy
}

// tenancy holds the Namespace and Partition fields of a request body. Muster supports neither
// feature, and accepts the fields only if they are empty.
type tenancy struct{ Namespace, Partition string }

// refuse returns an error if the request names a namespace or a partition. Ignoring the name would
// mix data that the client means to keep separate.
func (t *tenancy) refuse() error {
	switch {
	case t.Namespace != "":
		return badRequest("Invalid request body: %q - %s", "Namespace", textNoNamespaces)
	case t.Partition != "":
		return badRequest("Invalid request body: %q - %s", "Partition", textNoPartitions)
	}
	return nil
}

// transact executes a transaction. A transaction that only reads is evaluated as a query.
func transact(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	// A transaction never blocks, even if the request has an index parameter.
	o.Datacenter, o.Index, o.Wait = c.datacenter(), 0, 0
	ops, err := c.decodeTxn()
	if err != nil {
		return nil, err
	}
	t := &health.Transaction{Ops: make([]health.TxnOp, len(ops))}
	for i := range ops {
		t.Ops[i], err = ops[i].op(i)
		if err != nil {
			return nil, err
		}
	}
	if t.ReadOnly() {
		outcome, meta, err := read[*health.Outcome](c, o, t)
		c.auditTxn(t, outcome)
		if err != nil {
			return nil, err
		}
		return c.showTxn(t, outcome, meta), nil
	}
	for _, op := range t.Ops {
		if op.Service == nil {
			continue
		}
		if err := c.dropCopiedAddresses(c.datacenter(), &op.Service.Service); err != nil {
			return nil, err
		}
	}
	done, err := c.h.Store.Apply(c.r.Context(), c.writeOptions(), t)
	c.noteWrite(c.datacenter(), err)
	c.auditTxn(t, done.Txn)
	if err != nil {
		return nil, err
	}
	return c.showTxn(t, done.Txn, mvcc.Meta{}), nil
}

// decodeTxn decodes the request body of a transaction, and enforces the size limits for the body
// and for each KV value.
func (c *call) decodeTxn() (TxnOps, error) {
	text, err := c.readLimited(max(c.h.Config.MaxTxnSize, c.h.Config.MaxValueSize), "limits.txn_max_req_len")
	if err != nil {
		return nil, err
	}
	var ops TxnOps
	if err := c.decodeJSON("Failed to parse body: ", text, &ops); err != nil {
		return nil, err
	}
	for i := range ops {
		if e := ops[i].KV; e != nil && int64(len(e.Value)) > c.h.Config.MaxValueSize {
			return nil, tooLarge("Value for key %q is too large (%d > %d bytes)", e.Key, len(e.Value), c.h.Config.MaxValueSize)
		}
	}
	return ops, nil
}

// op validates an operation and converts it to its internal form. place is the operation's position
// in the transaction, for error messages.
func (o *txnOp) op(place int) (health.TxnOp, error) {
	var out health.TxnOp
	var tenancies []*tenancy
	kinds, peer := 0, ""
	if e := o.KV; e != nil {
		kinds++
		tenancies = append(tenancies, &e.tenancy)
		out.KV = &kv.TxnOp{Verb: kv.Verb(e.Verb), Key: e.Key, Value: e.Value, Flags: e.Flags, Index: e.Index, Session: e.Session}
	}
	if o.Node != nil {
		kinds++
		n := &o.Node.Node
		tenancies, peer = append(tenancies, &n.tenancy), n.PeerName
		out.Node = &catalog.NodeOp{Verb: catalog.Verb(o.Node.Verb), Node: catalog.Node{ID: n.ID, Name: n.Node,
			Address: n.Address, TaggedAddresses: n.TaggedAddresses, Meta: n.Meta, Locality: n.Locality,
			ModifyIndex: n.ModifyIndex}}
	}
	if o.Service != nil {
		kinds++
		s := &o.Service.Service
		tenancies, peer = append(tenancies, &o.Service.tenancy, &s.tenancy), s.PeerName
		out.Service = &catalog.ServiceOp{Verb: catalog.Verb(o.Service.Verb), Service: *s.service()}
		out.Service.Service.Node, out.Service.Service.ModifyIndex = o.Service.Node, s.ModifyIndex
	}
	if o.Check != nil {
		kinds++
		ch := &o.Check.Check
		tenancies, peer = append(tenancies, &o.Check.tenancy, &ch.tenancy), ch.PeerName
		out.Check = &health.CheckOp{Verb: catalog.Verb(o.Check.Verb), Check: ch.check()}
		out.Check.Check.ModifyIndex = ch.ModifyIndex
	}
	if kinds > 1 {
		return out, badRequest("Failed to parse body: operation %d has %d of KV, Node, Service and Check; only one is allowed", place, kinds)
	}
	for _, t := range tenancies {
		if err := t.refuse(); err != nil {
			return out, err
		}
	}
	if peer != "" {
		return out, badRequest("Invalid request body: %q - Muster does not support cluster peering", "PeerName")
	}
	return out, nil
}

// txnResult is one object that an operation of a transaction returned. Exactly one field is set.
type txnResult struct {
	KV      *entry       `json:",omitempty"`
	Node    *node        `json:",omitempty"`
	Service *nodeService `json:",omitempty"`
	Check   *healthCheck `json:",omitempty"`
}

type txnError struct {
	OpIndex int
	What    string
}

// txnResponse is the response body of a transaction. If the transaction failed, Results is null. If
// it succeeded, Errors is null.
type txnResponse struct {
	Results   lazyList[txnResult]
	Errors    []txnError
	*readMeta // set only for a read-only transaction
}

// showTxn converts the outcome of a transaction to its response.
func (c *call) showTxn(t *health.Transaction, o *health.Outcome, meta mvcc.Meta) any {
	if len(o.Errors) > 0 {
		failed := txnResponse{Errors: make([]txnError, len(o.Errors))}
		for i, e := range o.Errors {
			failed.Errors[i] = txnError{OpIndex: e.Op, What: e.Text}
		}
		return jsonWithStatus{http.StatusConflict, failed}
	}
	done := txnResponse{Results: lazily(o.Results, func(r health.TxnResult) txnResult { return newTxnResult(&r, c.targetDatacenter()) }, nil)}
	if t.ReadOnly() {
		c.setContact(meta)
		done.readMeta = &readMeta{Index: meta.Index, LastContact: int64(meta.LastContact), KnownLeader: meta.KnownLeader,
			ConsistencyLevel: meta.Mode.String(), ResultsFilteredByACLs: meta.Filtered && c.sentToken() != ""}
	}
	return done
}

// newTxnResult converts a result of a transaction to its JSON form. Unlike in other responses, an
// empty list of tags is encoded as null.
func newTxnResult(r *health.TxnResult, dc string) txnResult {
	var out txnResult
	switch {
	case r.KV != nil:
		out.KV = new(newEntry(r.KV))
	case r.Node != nil:
		out.Node = newNode(r.Node, dc)
	case r.Service != nil:
		out.Service = newNodeService(r.Service)
		if len(out.Service.Tags) == 0 {
			out.Service.Tags = nil
		}
	case r.Check != nil:
		out.Check = newHealthCheck(r.Check)
		if len(out.Check.ServiceTags) == 0 {
			out.Check.ServiceTags = nil
		}
	}
	return out
}
