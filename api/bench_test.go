package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/go-chi/chi/v5"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// discard is a ResponseWriter that discards the response.
type discard struct{ header http.Header }

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(b []byte) (int, error) { return len(b), nil }
func (d *discard) WriteHeader(int)             {}

func benchmark(b *testing.B, h http.Handler, target string) {
	r := httptest.NewRequest("GET", target, nil)
	b.ReportAllocs()
	for b.Loop() {
		h.ServeHTTP(&discard{http.Header{}}, r)
	}
}

// ceiling returns a bare chi handler that writes the same bytes as h. It is the baseline for the
// fastest possible response.
func ceiling(b *testing.B, h http.Handler, pattern, target string) http.Handler {
	body := do(b, h, "GET "+target, "").Body.Bytes()
	mux := chi.NewMux()
	mux.Get(pattern, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		_, _ = w.Write(body)
	})
	return mux
}

// BenchmarkListKeys reads a thousand keys, and compares that with encoding the same list with
// encoding/json.
func BenchmarkListKeys(b *testing.B) {
	m := newMocks()
	var list []*kv.Entry
	var shown []entry
	for i := range 1000 {
		e := &kv.Entry{Key: "app/settings/" + strconv.Itoa(i), Value: []byte("some value of no great length"), CreateIndex: 3, ModifyIndex: 7}
		list, shown = append(list, e), append(shown, newEntry(e))
	}
	m.keys.list = func(context.Context, mvcc.ReadOptions, *kv.List) ([]*kv.Entry, mvcc.Meta, error) {
		return list, here, nil
	}
	h := m.handler(b)
	b.Run("api", func(b *testing.B) { benchmark(b, h, "/v1/kv/app/?recurse") })
	b.Run("library", func(b *testing.B) {
		for b.Loop() {
			_, _ = json.Marshal(shown)
		}
	})
	b.Run("ceiling", func(b *testing.B) {
		benchmark(b, ceiling(b, h, "/v1/kv/*", "/v1/kv/app/?recurse"), "/v1/kv/app/?recurse")
	})
}
