package api

import (
	"strconv"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// keyChange is the JSON form of one change in a key's history.
type keyChange struct {
	Index   uint64
	Time    time.Time
	Op      string
	Value   []byte
	Flags   uint64
	Session string
	By      apitype.ChangeOrigin
	Purged  bool `json:",omitempty"`
}

// keyHistory returns the changes of a key, as far back as the responding server's history reaches.
func (c *call) keyHistory(o mvcc.ReadOptions) (any, error) {
	told, meta, err := keyRead[*kv.Told]{
		query: func(key string) any { return &kv.History{Key: key} },
		found: func(h *kv.Told) bool { return len(h.Steps) > 0 || !c.keyMissing(o) },
	}.run(c, o)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, false)
	c.w.Header().Set("X-Muster-History-From", strconv.FormatUint(told.Oldest, 10))
	out := make([]keyChange, len(told.Steps))
	for i, s := range told.Steps {
		out[i] = keyChange{Index: s.Index, Time: time.UnixMilli(s.At).UTC(), Op: s.Op, Flags: s.Flags, Session: s.Session, By: apitype.ChangeOrigin(s.Origin), Purged: s.Purged}
		if len(s.Value) > 0 {
			out[i].Value = s.Value
		}
	}
	return out, nil
}

// keyMissing reports whether the key in the request path is known not to exist. An empty history
// does not prove that, because the key's last change may be older than the server's history.
func (c *call) keyMissing(o mvcc.ReadOptions) bool {
	o.Index, o.Wait = 0, 0
	e, _, err := read[*kv.Entry](c, o, &kv.Get{Key: c.rest})
	return err == nil && e == nil
}
