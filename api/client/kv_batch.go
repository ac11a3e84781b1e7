package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"unicode/utf8"

	"github.com/hashicorp/consul/api"
)

// EmptyPrefixIndex stands for the index of a prefix without keys in [KVBatch.Index]. The
// index of a list is unsuitable there, because changes outside an empty prefix can raise that index.
// A prefix with keys always has a higher index.
const EmptyPrefixIndex = 1

// KVBatch is a change of many keys that takes effect as one write.
type KVBatch struct {
	// Prefix is a prefix that all keys of the operations have. It may be empty.
	Prefix string
	// Index, unless it is zero, is the index that a list of the prefix must still have at the
	// write. Use [EmptyPrefixIndex] for a prefix without keys.
	Index uint64
	Ops   []KVBatchOp
}

// KVBatchOp is one operation of a [KVBatch].
type KVBatchOp struct {
	// Verb is [api.KVSet], [api.KVCAS], [api.KVDeleteCAS] or [api.KVCheckIndex].
	Verb  api.KVOp
	Key   string
	Value []byte `json:",omitempty"`
	Flags uint64 `json:",omitempty"`
	// Index is the ModifyIndex that the key must have. For api.KVCAS, zero means that the key must
	// not exist.
	Index uint64 `json:",omitempty"`
}

// KVBatchLimits describes the batches that an agent accepts.
type KVBatchLimits struct {
	// MaxBytes limits the total size of a batch's keys and values, and MaxValueBytes limits the size
	// of each value.
	MaxOperations, MaxBytes, MaxValueBytes int64
	// Readable is true if no ACL rule hides a part of the prefix from the token. For another
	// datacenter, also check that a list of the prefix was not filtered.
	Readable bool
	// Unreadable names the hidden parts. It is nil if there are none, and for another datacenter.
	Unreadable *KVParts `json:",omitempty"`
}

// KVParts names parts of the KV store.
type KVParts struct{ Prefixes, Keys []string }

func batchPath(prefix string) string { return "/v1/kv-batch/" + (&url.URL{Path: prefix}).EscapedPath() }

// KVBatchLimits returns the limits of a batch for prefix. An agent of release 0.16 or earlier
// responds with status 404.
func (c *Client) KVBatchLimits(ctx context.Context, prefix string) (*KVBatchLimits, error) {
	return fetch[KVBatchLimits](ctx, c, get(batchPath(prefix)))
}

// WriteKVBatch applies all operations of a batch or none, and returns the index of the write. The
// error has status 409 if a condition does not hold, or if the token may not perform an operation.
// The keys must be valid UTF-8.
func (c *Client) WriteKVBatch(ctx context.Context, batch KVBatch) (index uint64, err error) {
	for _, o := range batch.Ops {
		if !utf8.ValidString(o.Key) { // JSON would replace the invalid bytes, and so name another key
			return 0, fmt.Errorf("the key %q is not valid UTF-8", o.Key)
		}
	}
	r := request{method: http.MethodPut, path: batchPath(batch.Prefix)}
	if batch.Index != 0 {
		r.query = cas(batch.Index)
	}
	if r.body, err = json.Marshal(batch.Ops); err != nil {
		return 0, err
	}
	var result struct{ Index uint64 }
	_, err = c.do(ctx, r, &result)
	return result.Index, err
}
