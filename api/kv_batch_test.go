package api

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

func TestBatchIsRejectedAsAWhole(t *testing.T) {
	const first = `[{"Verb":"set","Key":"app/new"},`
	sized := func(bytes int) string {
		text, _ := json.Marshal(batchOp{Verb: kv.VerbSet, Key: "app/x", Value: make([]byte, bytes)})
		return string(text)
	}
	for _, c := range []struct {
		name, query, rest string
		code              int
		want              string
	}{
		{"a key that exists", "", `{"Verb":"cas","Key":"app/a"}]`, 409, `Nothing was written: failed to set key "app/a"`},
		{"a changed key", "", `{"Verb":"check-index","Key":"app/a","Index":1}]`, 409, "failed index check"},
		{"a changed prefix", "?cas=1", `{"Verb":"set","Key":"app/a"}]`, 409, "instead of 1"},
		{"another prefix", "", `{"Verb":"set","Key":"apple"}]`, 400, "is not under the prefix"},
		{"a verb for many keys", "", `{"Verb":"delete-tree","Key":"app/"}]`, 400, "operation 1 has the verb"},
		{"an unknown field", "", `{"Verb":"set","Key":"app/a","Vaule":""}]`, 400, "Vaule"},
		{"an unprintable key", "", `{"Verb":"set","Key":"app/\n"}]`, 400, "not printable"},
		{"a blocked key", "", `{"Verb":"set","Key":"app/blocked/a b"}]`, 403, "block_endpoints"},
		{"a truncated body", "", `{"Verb":"set","Key":"app/a"}`, 400, "Invalid batch"},
		{"trailing data", "", `{"Verb":"set","Key":"app/a"}][]`, 400, "must end"},
		{"a large value", "", sized(kv.DefaultMaxValueSize+1) + "]", 413, "(524289 > 524288 bytes)"},
		{"many bytes", "", strings.Repeat(sized(kv.DefaultMaxValueSize)+",", 24) + sized(0) + "]", 413, "> 12582912 bytes"},
		{"many operations", "", strings.Repeat(sized(0)+",", maxBatchOps-1) + sized(0) + "]", 413, "more than 25000 operations"},
	} {
		g := newGuarded(t)
		g.http.Config.BlockEndpoints = []string{"/v1/kv/app/blocked/"}
		if w := g.ask(root, "PUT /v1/kv-batch/app/"+c.query, first+c.rest); w.Code != c.code || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: got %d %s, want %d %s", c.name, w.Code, w.Body, c.code, c.want)
		}
		if w := g.ask(root, "GET /v1/kv/app/new", ""); w.Code != 404 {
			t.Errorf("%s: the first operation took effect", c.name)
		}
	}
}

func TestBatchLimitsSayWhetherThePrefixIsReadable(t *testing.T) {
	g := newGuarded(t)
	token := g.grant(acl.Rule{Resource: acl.Key, Name: "app/", Prefix: true, Access: acl.Read}, allow(acl.Key, "app/db/absent", acl.Deny))
	for prefix, want := range map[string]bool{"app/web/": true, "app/": false, "other/": false} {
		if w := g.ask(token, "GET /v1/kv-batch/"+prefix, ""); !strings.Contains(w.Body.String(), fmt.Sprintf(`"Readable":%t`, want)) {
			t.Errorf("%s: got %d %s, want %t", prefix, w.Code, w.Body, want)
		}
	}
}

func TestTheLargestBatchFitsIntoALogEntry(t *testing.T) {
	txn := &health.Transaction{Ops: make([]health.TxnOp, maxBatchOps)}
	for i := range txn.Ops {
		txn.Ops[i].KV = &kv.TxnOp{Verb: kv.VerbCheckIndex, Key: strings.Repeat("k", 40), Value: make([]byte, maxBatchBytes/maxBatchOps-39), Flags: math.MaxUint64, Index: math.MaxUint64}
	}
	if entry, err := state.Encode(txn, 1, mvcc.Origin{}); err != nil || len(entry) > consensus.MaxCommandBytes {
		t.Errorf("the entry has %d bytes: %v", len(entry), err)
	}
}

func TestHistoryOfAPrefixIsRejected(t *testing.T) {
	for _, query := range []string{"recurse", "keys"} {
		if w := newGuarded(t).ask(root, "GET /v1/kv/app/?history&"+query, ""); w.Code != 400 {
			t.Errorf("%s: got %d %s", query, w.Code, w.Body)
		}
	}
}

// A body that is accepted is valid JSON, with as many operations as the standard decoder finds.
func FuzzDecodeBatch(f *testing.F) {
	for _, seed := range []string{`[{"Verb":"set","Key":"a","Value":"YQ=="}]`, `[{"verb":"cas","index":1}] `, `[null]`, `[]]`, `[{"Verb":"set"},]`, `{`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		ops, err := decodeBatch(text)
		var elements []json.RawMessage
		if err == nil && (json.Unmarshal(text, &elements) != nil || len(elements) != len(ops)) {
			t.Errorf("%q was accepted as %v", text, ops)
		}
	})
}

func TestBatchAcceptsTheJSONOfATransaction(t *testing.T) {
	for _, body := range []string{
		`[{"Verb": "set", "Value": "b25l\nb25l"}]`, `[{"verb": "set", "value": "b25lb25l\r\n", "Flags": null}]`,
		"\ufeff" + `[{"Verb": "cas", "Verb": "set", "Value": "b25lb25l"}]`,
	} {
		if ops, err := decodeBatch([]byte(body)); err != nil || len(ops) != 1 || ops[0].Verb != "set" || string(ops[0].Value) != "oneone" {
			t.Errorf("%q: got %+v, %v", body, ops, err)
		}
	}
}
