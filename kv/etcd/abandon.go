package etcd

// Abandon is the command with which a server deletes the key of a client that has stopped waiting
// for a lock. The key is deleted only if it still has the given CreateRevision and ModRevision.
// Unlike a [Write], the command needs no permission, so it also works after the client's token was
// deleted.
type Abandon struct {
	Key            string `codec:"Key"`
	CreateRevision int64  `codec:"CreateRevision"`
	ModRevision    int64  `codec:"ModRevision"`
}

// Write returns a conditional deletion that has the same effect as c.
func (c *Abandon) Write() *Write {
	key := Span{Key: c.Key}
	return &Write{Op: Op{Txn: &Transaction{
		If:   []Compare{{Span: key, Field: FieldCreate, Number: c.CreateRevision}, {Span: key, Field: FieldMod, Number: c.ModRevision}},
		Then: []Op{{Delete: &Delete{Span: key}}},
	}}}
}

// Abandon deletes the key that c names, unless the key has changed.
func (x *Txn) Abandon(c *Abandon) (*Result, error) {
	w := c.Write()
	w.Quota = x.next.Quota
	return x.Write(w)
}
