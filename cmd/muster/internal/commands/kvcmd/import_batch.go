package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// importer writes the entries of an import in order, in batches where it can. After an error, the
// written keys are exactly the entries before the one that failed, unless the outcome is unknown.
type importer struct {
	keys  *cli.KVClient
	agent *client.Client
	out   io.Writer

	pending      []client.KVBatchOp
	pendingBytes int
	// probed is set once the importer has asked whether the agent supports batches. singly is set if
	// the agent does not, or once the agent has rejected a batch.
	probed, singly bool
	written        atomic.Int64
	// lastKey is the most recently written key.
	lastKey string
	// warning is the warning about the first imported key whose leading slash hides other keys from
	// reads, or "". See [hiddenByWrite].
	warning string
}

// add writes an entry, or keeps the entry for the next call of flush.
func (m *importer) add(pair *api.KVPair) error {
	// A key with a leading slash needs a read before its write, and JSON cannot carry invalid UTF-8.
	if m.singly || strings.HasPrefix(pair.Key, "/") || !utf8.ValidString(pair.Key) {
		if err := m.flush(); err != nil {
			return err
		}
		return m.put(pair)
	}
	m.pending = append(m.pending, client.KVBatchOp{Verb: api.KVSet, Key: pair.Key, Value: pair.Value, Flags: pair.Flags})
	m.pendingBytes += len(pair.Key) + len(pair.Value)
	if len(m.pending) < importBatchKeys && m.pendingBytes < importBatchBytes {
		return nil
	}
	return m.flush()
}

// canBatch reports whether the importer should send a batch. Its first call finds that out with a
// read. A proxy that does not know the path may respond with status 200 or 503, or close the
// connection, and after a write, such a response would not show that nothing was written.
func (m *importer) canBatch() bool {
	if !m.probed {
		limits, err := m.agent.KVBatchLimits(context.Background(), "")
		m.probed, m.singly = true, err != nil || limits.MaxOperations < importBatchKeys
	}
	return !m.singly
}

// flush writes the pending entries. If the agent rejects their batch, flush writes them one by one,
// and so stops at the entry that is at fault.
func (m *importer) flush() error {
	ops := m.pending
	m.pending, m.pendingBytes = nil, 0
	if len(ops) > 1 && m.canBatch() {
		_, err := m.agent.WriteKVBatch(context.Background(), client.KVBatch{Ops: ops})
		status, _ := errors.AsType[api.StatusError](err)
		switch {
		case err == nil:
			m.report(ops...)
			return nil
		case !cli.IsDefiniteFailure(err):
			return fmt.Errorf("the %d keys from %q on may or may not have been written: %w", len(ops), ops[0].Key, err)
		case status.Code == 0 || status.Code >= http.StatusInternalServerError:
			return fmt.Errorf("cannot write the key %q: %w", ops[0].Key, err)
		}
		m.singly = true
	}
	for _, o := range ops {
		if err := m.put(&api.KVPair{Key: o.Key, Value: o.Value, Flags: o.Flags}); err != nil {
			return err
		}
	}
	return nil
}

// put writes one entry with a request of its own.
func (m *importer) put(pair *api.KVPair) error {
	var hidden string
	if m.warning == "" {
		hidden = hiddenByWrite(m.keys, pair.Key, m.lastKey)
	}
	if _, err := m.keys.Put(pair, url.Values{}); err != nil {
		return fmt.Errorf("cannot write the key %q: %w", pair.Key, err)
	}
	if hidden != "" {
		m.warning = hiddenWarning(pair.Key, hidden)
	}
	m.report(client.KVBatchOp{Key: pair.Key})
	return nil
}

// report prints and counts the keys that have been written.
func (m *importer) report(ops ...client.KVBatchOp) {
	var lines []byte
	for _, o := range ops {
		lines, m.lastKey = fmt.Appendf(lines, "Imported: %s\n", o.Key), o.Key
	}
	_, _ = m.out.Write(lines) // the command framework reports a failed write
	m.written.Add(int64(len(ops)))
}
