package canonical

import "github.com/muster-sd/muster/kv/etcd"

// etcdValue encodes or decodes the values that every etcd put involves: its command, its rows and
// its result. It omits zero fields. It returns false for any value that the msgpack library must
// handle.
//
// This code cannot be removed, although it does not measurably speed up puts. The library would not
// omit the zero fields, and the state hashes of released versions depend on these exact bytes.
func (c *Codec) etcdValue(v any) bool {
	c.sparse = true
	defer func() { c.sparse = false }()
	switch v := v.(type) {
	case *etcd.Write:
		if v.Op != (etcd.Op{Put: v.Op.Put}) {
			return false
		}
		sparseStruct(c, v, (*Codec).etcdWrite)
	case *etcd.Result:
		if v == nil || v.Versions != nil || v.Results != nil {
			return false
		}
		sparseStruct(c, v, (*Codec).etcdResult)
	case *etcd.Version:
		if v == nil {
			return false
		}
		sparseStruct(c, v, (*Codec).etcdVersion)
	case *etcd.Meta:
		if v.Import != nil {
			return false
		}
		sparseStruct(c, v, (*Codec).etcdMeta)
	default:
		return false
	}
	return true
}

// sparseStruct encodes or decodes a struct without its zero fields, by calling fields. If decoding
// fails, *v is reset to zero.
func sparseStruct[T any](c *Codec, v *T, fields func(*Codec, *T)) {
	o := c.beginSmall()
	fields(c, v)
	if c.endSmall(o); c.reading && c.failed {
		var zero T
		*v = zero
	}
}

func (c *Codec) etcdWrite(w *etcd.Write) {
	if c.key("Op", false) {
		sparseStruct(c, &w.Op, (*Codec).etcdOp)
	}
	integer(c, "Quota", &w.Quota)
}

func (c *Codec) etcdOp(o *etcd.Op) {
	if c.key("Put", o.Put == nil) {
		if c.reading {
			o.Put = new(etcd.Put)
		}
		sparseStruct(c, o.Put, (*Codec).etcdPut)
	}
}

func (c *Codec) etcdPut(p *etcd.Put) {
	c.flag("KeepLease", &p.KeepLease)
	c.flag("KeepValue", &p.KeepValue)
	c.text("Key", &p.Key)
	integer(c, "Lease", &p.Lease)
	c.flag("Previous", &p.Previous)
	c.bytes("Value", &p.Value)
}

func (c *Codec) etcdResult(r *etcd.Result) {
	integer(c, "Count", &r.Count)
	c.flag("More", &r.More)
	integer(c, "Revision", &r.Revision)
	c.flag("Succeeded", &r.Succeeded)
}

func (c *Codec) etcdVersion(v *etcd.Version) {
	integer(c, "At", &v.At)
	integer(c, "Create", &v.CreateRevision)
	c.number("Index", &v.Index)
	c.text("Key", &v.Key)
	integer(c, "Lease", &v.Lease)
	integer(c, "Mod", &v.ModRevision)
	position := uint64(v.Position)
	if c.number("Position", &position); c.reading {
		v.Position = uint32(position)
	}
	c.bytes("Value", &v.Value)
	integer(c, "Version", &v.Version)
}

func (c *Codec) etcdMeta(m *etcd.Meta) {
	listField(c, "Alarms", &m.Alarms, (*Codec).etcdAlarm)
	c.number("CompactIndex", &m.CompactIndex)
	c.text("Cursor", &m.Cursor)
	integer(c, "Floor", &m.Floor)
	c.number("Index", &m.Index)
	c.number("LeaseIndex", &m.LeaseIndex)
	integer(c, "Quota", &m.Quota)
	integer(c, "Revision", &m.Revision)
	integer(c, "Trimmed", &m.Trimmed)
	integer(c, "Trimming", &m.Trimming)
}

func (c *Codec) etcdAlarm(a *etcd.Alarm) {
	defer c.endSmall(c.beginSmall())
	c.number("Member", &a.Member)
	integer(c, "Type", &a.Type)
}
