package api

import (
	"compress/gzip"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

func TestCompression(t *testing.T) {
	m := newMocks()
	value := strings.Repeat("x", 2000)
	m.keys.key = func(_ context.Context, _ mvcc.ReadOptions, q *kv.Get) (*kv.Entry, mvcc.Meta, error) {
		if q.Key == "small" {
			return &kv.Entry{Value: []byte("v")}, here, nil
		}
		return &kv.Entry{Value: []byte(value)}, here, nil
	}
	h := m.handler(t)
	for _, c := range []struct {
		path, accept string
		zipped       bool
	}{
		{"big", "gzip", true}, {"big", "deflate, GZIP;q=0.5", true}, {"big", "x-gzip", true}, {"big", "gzip ; Q = 0.001", true},
		{"big", "*", true}, {"big", "br;q=1.0, *;q=0.1", true}, {"big", "identity;q=0, gzip", true}, {"big", "gzip;level=9;q=1", true},
		{"big", "", false}, {"big", "br", false}, {"big", "identity", false}, {"big", "*;q=0", false}, {"big", "identity, *;Q=0", false},
		{"big", "gzip;q=0", false}, {"big", "gzip;Q=0", false}, {"big", "GZIP ;\tQ=0.000", false}, {"big", "*, gzip;q=0", false},
		{"big", "gzip;level=9;q=0", false}, {"big", "gzip;q=0.5, identity;q=0.8", false}, {"big", "gzip;q=none", false},
		{"small", "gzip", false},
	} {
		for range 2 { // the second request reuses a compressor from the pool
			w := do(t, h, "GET /v1/kv/"+c.path+"?raw", "", "Accept-Encoding", c.accept)
			if got := w.Header().Get("Content-Encoding") == "gzip"; got != c.zipped {
				t.Fatalf("%s %q: zipped %t", c.path, c.accept, got)
			}
			if c.zipped {
				z, err := gzip.NewReader(w.Body)
				if err != nil {
					t.Fatal(err)
				}
				if plain, err := io.ReadAll(z); err != nil || string(plain) != value {
					t.Errorf("got %d bytes, %v", len(plain), err)
				}
			}
		}
	}
}
