package canonical

import "github.com/muster-sd/muster/kv/znode"

// This file encodes ZooKeeper writes and their results with hand-written code, and omits their zero
// fields. With the msgpack library, encoding took almost half the CPU time of a pipelined write.

// beginSmall starts a sparse struct (one that omits zero fields) with fewer than 16 fields, whose
// header takes one byte. Pass the result to endSmall.
func (c *Codec) beginSmall() structState {
	o := structState{c.count, len(c.b)}
	c.count, _ = c.pairs(0, true)
	return o
}

func (c *Codec) endSmall(o structState) {
	if !c.reading {
		c.b[o.head] |= byte(c.count)
	} else if c.count != 0 {
		c.fail()
	}
	c.count = o.count
}

// listOf encodes or decodes a list, and calls element for each of its elements.
func listOf[L ~[]T, T any](c *Codec, list *L, element func(*Codec, *T)) {
	n, there := c.list(len(*list), *list != nil)
	if c.reading && there {
		*list = make(L, 0, min(n, 256)) // n comes from the input, and may be huge
	}
	for i := 0; i < n && !(c.reading && c.failed); i++ {
		if c.reading {
			var zero T
			*list = append(*list, zero)
		}
		element(c, &(*list)[i])
	}
}

// listField is listOf for a field of a struct.
func listField[L ~[]T, T any](c *Codec, name string, list *L, element func(*Codec, *T)) {
	if c.key(name, *list == nil) {
		listOf(c, list, element)
	}
}

func (c *Codec) znodeWrite(w *znode.Write) {
	defer c.endSmall(c.beginSmall())
	listField(c, "Batches", &w.Batches, (*Codec).znodeBatch)
	integer(c, "Quota", &w.Quota)
}

func (c *Codec) znodeBatch(b *znode.Batch) {
	defer c.endSmall(c.beginSmall())
	if c.key("Caller", false) {
		caller := c.beginSmall()
		listField(c, "Identities", &b.Caller.Identities, (*Codec).znodeIdentity)
		c.flag("Management", &b.Caller.Management)
		c.endSmall(caller)
	}
	listField(c, "Requests", &b.Requests, func(c *Codec, r *znode.Request) { listOf(c, r, (*Codec).znodeOp) })
	if c.key("Session", false) {
		session := c.beginSmall()
		integer(c, "Epoch", &b.Session.Epoch)
		integer(c, "ID", &b.Session.ID)
		c.endSmall(session)
	}
}

func (c *Codec) znodeIdentity(id *znode.Identity) {
	defer c.endSmall(c.beginSmall())
	c.text("ID", &id.ID)
	c.text("Scheme", &id.Scheme)
}

func (c *Codec) znodeGrant(g *znode.Grant) {
	defer c.endSmall(c.beginSmall())
	if c.key("Identity", false) {
		c.znodeIdentity(&g.Identity)
	}
	integer(c, "Perms", &g.Perms)
}

func (c *Codec) znodeOp(op *znode.Op) {
	defer c.endSmall(c.beginSmall())
	listField(c, "ACL", &op.ACL, (*Codec).znodeGrant)
	integer(c, "Code", &op.Code)
	c.flag("Container", &op.Container)
	c.bytes("Data", &op.Data)
	c.flag("Ephemeral", &op.Ephemeral)
	c.text("Path", &op.Path)
	c.flag("Sequential", &op.Sequential)
	integer(c, "TTL", &op.TTL)
	integer(c, "Verb", &op.Verb)
	integer(c, "Version", &op.Version)
	c.flag("WantStat", &op.WantStat)
}

func (c *Codec) znodeWritten(w *znode.Written) {
	defer c.endSmall(c.beginSmall())
	listField(c, "Outcomes", &w.Outcomes, (*Codec).znodeOutcome)
	integer(c, "Zxid", &w.Zxid)
}

func (c *Codec) znodeOutcome(o *znode.Outcome) {
	defer c.endSmall(c.beginSmall())
	integer(c, "Code", &o.Code)
	integer(c, "Failed", &o.Failed)
	listField(c, "Results", &o.Results, (*Codec).znodeResult)
}

func (c *Codec) znodeResult(r *znode.OpResult) {
	defer c.endSmall(c.beginSmall())
	if c.key("Stat", r.Stat == nil) {
		if c.reading {
			r.Stat = new(znode.Stat)
		}
		c.znodeStat(r.Stat)
	}
	c.text("Suffix", &r.Suffix)
}

func (c *Codec) znodeStat(s *znode.Stat) {
	defer c.endSmall(c.beginSmall())
	integer(c, "Aversion", &s.Aversion)
	integer(c, "Ctime", &s.Ctime)
	integer(c, "Cversion", &s.Cversion)
	integer(c, "Czxid", &s.Czxid)
	integer(c, "DataLength", &s.DataLength)
	integer(c, "EphemeralOwner", &s.EphemeralOwner)
	integer(c, "Mtime", &s.Mtime)
	integer(c, "Mzxid", &s.Mzxid)
	integer(c, "NumChildren", &s.NumChildren)
	integer(c, "Pzxid", &s.Pzxid)
	integer(c, "Version", &s.Version)
}
