package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

var largeSnapshot = flag.Int("large-snapshot", 0, "run TestLargeSnapshot with this many `MiB` of state; 1030 needs about 6 GiB each of memory and disk")

// The latest release writes incompressible data. The current version saves, inspects
// and restores it through a client agent, which covers the CLI, HTTP and RPC limits.
func TestLargeSnapshot(t *testing.T) {
	if *largeSnapshot == 0 {
		t.Skip("needs -large-snapshot")
	}
	value := func(i int) []byte {
		b := make([]byte, 512<<10)
		_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(b)
		return b
	}
	f, keys := newCluster(t, 1, 1, ""), 2**largeSnapshot
	server, client := f.Servers[0], f.Clients[0]
	server.Binary = previousRelease(t).build(t)
	server.Start(t)
	server.AwaitLeader(t)
	for i := range keys {
		if _, err := server.Client.KV().Put(&api.KVPair{Key: fmt.Sprint("large/", i), Value: value(i)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	server.Kill(t)
	server.Binary = ""
	server.Start(t)
	eventually(t, 5*time.Minute, "the upgraded server accepts writes", func(ctx context.Context) error { return writeKey(ctx, server, "ready") })
	client.Start(t)
	eventually(t, time.Minute, "the client agent accepts writes", func(ctx context.Context) error { return writeKey(ctx, client, "ready") })

	file := filepath.Join(t.TempDir(), "large.snap")
	for _, args := range [][]string{
		{"snapshot", "save", file},
		{"snapshot", "inspect", file},
		{"kv", "delete", "-recurse", "large/"},
		{"snapshot", "restore", file},
	} {
		if args[1] != "inspect" {
			args = slices.Insert(args, 2, "-http-addr="+client.Address())
		}
		began := time.Now()
		if r := runMuster(t, args...); r.Code != 0 {
			t.Fatalf("%v: %+v", args, r)
		}
		t.Logf("%v took %v", args[:2], time.Since(began))
	}
	if info, err := os.Stat(file); err != nil || info.Size() < int64(*largeSnapshot)<<20 {
		t.Errorf("the snapshot file is smaller than its data: %v, %v", info, err)
	}
	for i := range keys {
		if got, _, err := server.Client.KV().Get(fmt.Sprint("large/", i), nil); err != nil || got == nil || !bytes.Equal(got.Value, value(i)) {
			t.Fatalf("key %d was not restored: %v", i, err)
		}
	}
}
