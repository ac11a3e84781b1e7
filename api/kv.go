package api

import (
	"cmp"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// entry is the JSON form of a KV entry.
type entry struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte
	Session     string `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// newEntry converts e to its JSON form. An empty value is encoded as null.
func newEntry(e *kv.Entry) entry {
	out := entry{LockIndex: e.LockIndex, Key: e.Key, Flags: e.Flags, Session: e.Session,
		CreateIndex: e.CreateIndex, ModifyIndex: e.ModifyIndex}
	if len(e.Value) > 0 {
		out.Value = e.Value
	}
	return out
}

// recursive reports whether a KV request applies to all keys that have its name as a prefix.
//
// A deletion honors a false value, because the Rust client rs-consul sends recurse=false whenever
// it deletes a single key. In a read, only the presence of the parameter counts, because programs
// such as Teller send recurse=false and expect all keys under the prefix.
func (c *call) recursive() bool {
	if reads(c.r.Method) {
		return c.has("recurse")
	}
	return c.enabled("recurse")
}

// getKey returns one KV entry. With ?recurse it returns all entries under a prefix, and with ?keys
// it returns only their names.
func getKey(c *call) (any, error) {
	switch {
	case c.enabled("history") && (c.has("keys") || c.recursive()):
		return nil, badRequest("Conflicting flags: ?history applies to one key, and cannot be combined with ?recurse or ?keys; to read a prefix as it was, use ?at")
	case c.has("keys"):
		return listKeys(c)
	case c.recursive():
		return listEntries(c)
	case c.rest == "":
		return nil, badRequest(textMissingKey)
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	if c.enabled("history") {
		return c.keyHistory(o)
	}
	e, meta, err := keyRead[*kv.Entry]{
		query: func(key string) any { return &kv.Get{Key: key} },
		found: func(e *kv.Entry) bool { return e != nil },
	}.run(c, o)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, false)
	if e == nil {
		return absent{}, nil
	}
	c.setFenceHeader(e.FencingToken)
	if !o.AsOf.Asked() {
		c.setTTLHeader(e)
	}
	if c.has("raw") {
		return c.rawValue(e.Value), nil
	}
	return entries{e}, nil
}

func listEntries(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	list, meta, err := keyRead[[]*kv.Entry]{
		query: func(prefix string) any { return &kv.List{Prefix: prefix} },
		found: func(list []*kv.Entry) bool { return len(list) > 0 },
	}.run(c, o)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, false)
	if len(list) == 0 {
		return absent{}, nil
	}
	if c.has("show-ttl") {
		return lazily(list, newEntryWithTTL, nil), nil
	}
	return entries(list), nil
}

func listKeys(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	separator := cmp.Or(c.value("separator"), c.value("seperator")) // a misspelling that clients rely on
	keys, meta, err := keyRead[[]string]{
		query: func(prefix string) any { return &kv.Keys{Prefix: prefix, Separator: separator} },
		found: func(keys []string) bool { return len(keys) > 0 },
	}.run(c, o)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, false)
	switch {
	case len(keys) > 0:
		return keys, nil
	case c.rest != "":
		return absent{}, nil
	}
	return []string{}, nil
}

// putKey writes a key. If the request has a precondition, such as cas or acquire, the response
// reports whether the precondition held.
func putKey(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingKey)
	}
	if err := c.oneOf("cas", "acquire", "release"); err != nil {
		return nil, err
	}
	flags, _, err := c.number("flags")
	if err != nil {
		return nil, err
	}
	index, cas, err := c.number("cas")
	if err != nil {
		return nil, err
	}
	write, err := c.guardedWrite()
	if err != nil {
		return nil, err
	}
	write.TTL, err = c.keyTTL()
	if err != nil {
		return nil, err
	}
	value, err := c.readLimited(c.h.Config.MaxValueSize, "limits.kv_max_value_size")
	if err != nil {
		return nil, err
	}
	write.Op = kv.TxnOp{Verb: kv.VerbSet, Key: c.rest, Value: value, Flags: flags}
	switch {
	case c.has("acquire"):
		write.Op.Verb, write.Op.Session = kv.VerbLock, c.value("acquire")
	case c.has("release"):
		write.Op.Verb, write.Op.Session = kv.VerbUnlock, c.value("release")
	case cas:
		write.Op.Verb, write.Op.Index = kv.VerbCAS, index
	}
	result, err := c.h.Store.Apply(c.r.Context(), c.writeOptions(), write.Oldest())
	if result.OK && c.has("acquire") {
		c.h.locks.add(c.rest)
	}
	return c.writeResponse(result, err)
}

// deleteKey deletes a key, or all keys under a prefix. If the request has a precondition, such as
// cas, the response reports whether the precondition held.
func deleteKey(c *call) (any, error) {
	recurse := c.recursive()
	if recurse {
		if err := c.oneOf("recurse", "cas"); err != nil {
			return nil, err
		}
	}
	if c.rest == "" && !recurse {
		return nil, badRequest(textMissingKey)
	}
	index, cas, err := c.number("cas")
	if err != nil {
		return nil, err
	}
	write, err := c.guardedWrite()
	if err != nil {
		return nil, err
	}
	write.Purge = c.enabled("purge")
	write.Op = kv.TxnOp{Verb: kv.VerbDelete, Key: c.rest}
	switch {
	case recurse:
		write.Op.Verb = kv.VerbDeleteTree
	case cas:
		write.Op.Verb, write.Op.Index = kv.VerbDeleteCAS, index
	}
	return c.writeResponse(c.h.Store.Apply(c.r.Context(), c.writeOptions(), write.Oldest()))
}

// guardedWrite returns a KV write command, in which the caller must still set Op. If the request
// has the parameters lock and fence, the command takes effect only while the key named by lock is
// held with that fencing token.
func (c *call) guardedWrite() (*kv.Write, error) {
	write := &kv.Write{Lock: c.value("lock")}
	switch {
	case !c.has("lock") && !c.has("fence"):
		return write, nil
	case write.Lock == "":
		return nil, badRequest("Missing lock: ?fence requires ?lock with the name of the locked key")
	case !c.has("fence"):
		return nil, badRequest("Missing fence: pass the fencing token from the X-Muster-Fence header of the response that acquired the lock %q", write.Lock)
	}
	fence, err := strconv.ParseUint(c.value("fence"), 10, 64)
	if err != nil || fence == 0 {
		return nil, badRequest("Invalid fence %q: it must be a positive number", c.value("fence"))
	}
	write.FencingToken = fence
	return write, nil
}

// keyTTL parses the ttl parameter of a KV write. It returns zero if the parameter is absent, which
// means that the key does not expire.
func (c *call) keyTTL() (time.Duration, error) {
	if !c.has("ttl") {
		return 0, nil
	}
	if err := c.oneOf("ttl", "acquire", "release"); err != nil {
		return 0, err
	}
	ttl, err := time.ParseDuration(c.value("ttl"))
	if err != nil || ttl < kv.MinTTL || ttl > kv.MaxTTL {
		return 0, badRequest("Invalid ttl %q: it must be a duration between %v and %v", c.value("ttl"), kv.MinTTL, kv.MaxTTL)
	}
	return ttl, nil
}

// setTTLHeader reports the remaining TTL of a key in the X-Muster-Ttl header, in seconds. It does
// nothing for a key without a TTL. The value is at least 1 as long as the key exists, because a new
// leader may have restarted the TTL.
func (c *call) setTTLHeader(e *kv.Entry) {
	if e.TTL == 0 {
		return
	}
	left := time.Until(time.UnixMilli(e.TTLStartedAt).Add(e.TTL))
	left = min(max(left, time.Second), e.TTL) + time.Second - 1
	c.w.Header()["X-Muster-Ttl"] = []string{strconv.Itoa(int(left / time.Second))}
}

// writeResponse returns the response to a write: true if the write's preconditions held, and false
// otherwise. If the write acquired a lock, it also sets the header with the fencing token.
func (c *call) writeResponse(done health.Result, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	c.setFenceHeader(done.Fence)
	return done.OK, nil
}

// setFenceHeader reports a lock's fencing token in the X-Muster-Fence header. It does nothing if
// fence is zero, which means that the key is not locked.
func (c *call) setFenceHeader(fence uint64) {
	if fence != 0 {
		c.w.Header()["X-Muster-Fence"] = []string{strconv.FormatUint(fence, 10)}
	}
}

// oneOf returns an error if the request has more than one of the named query parameters.
func (c *call) oneOf(names ...string) error {
	found := 0
	for _, name := range names {
		if c.has(name) {
			found++
		}
	}
	if found < 2 {
		return nil
	}
	shown := url.Values{}
	for name, values := range c.query {
		if name != "token" {
			shown[name] = values
		}
	}
	return badRequest("Conflicting flags: %s\n", shown.Encode())
}

// number parses a query parameter as an unsigned decimal integer, and reports whether the parameter
// is present. An invalid value is an error with status 500, because clients expect that status.
func (c *call) number(name string) (uint64, bool, error) {
	if !c.has(name) {
		return 0, false, nil
	}
	n, err := strconv.ParseUint(c.value(name), 10, 64)
	if err != nil {
		return 0, true, refuse(http.StatusInternalServerError, "%v", err)
	}
	return n, true, nil
}
