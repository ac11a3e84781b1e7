package etcd

// Abandon is the command with which a server deletes the key of a lock's waiter, unless that has changed. Unlike a
// [Write], it needs no permission, so it also works after the waiter's token was deleted.
type Abandon struct {
	Key            string `codec:"Key"`
	CreateRevision int64  `codec:"CreateRevision"`
	ModRevision    int64  `codec:"ModRevision"`
}

// Write returns the write with the same effect.
func (c *Abandon) Write() *Write {
	key := Span{Key: c.Key}
	return &Write{Op: Op{Txn: &Transaction{
		If:   []Compare{{Span: key, Field: FieldCreate, Number: c.CreateRevision}, {Span: key, Field: FieldMod, Number: c.ModRevision}},
		Then: []Op{{Delete: &Delete{Span: key}}},
	}}}
}

// Abandon applies c.
func (x *Txn) Abandon(c *Abandon) (*Result, error) {
	w := c.Write()
	w.Quota = x.next.Quota
	return x.Write(w)
}
