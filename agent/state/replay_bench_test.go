package state

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// replayBatch is the number of entries that Raft passes to the state machine at once during log
// replay.
const replayBatch = 64

// BenchmarkReplay measures how long a server takes to load its state at startup, once from a log of
// 20,000 entries and once from a snapshot of the same state. Each operation is a complete load.
func BenchmarkReplay(b *testing.B) {
	const n = 20_000
	for name, command := range map[string]func(i int) any{
		"registrations": func(i int) any { return fullRegistration(i, n) },
		"keys":          func(i int) any { return &kv.Set{Key: fmt.Sprintf("filled/%06d", i), Value: make([]byte, 128)} },
	} {
		logs := make([]*raft.Log, n)
		for i := range logs {
			logs[i] = entry(b, uint64(i+1), command(i))
		}
		replay := func(last uint64) *Machine {
			m := NewMachine()
			m.Expect(last)
			for i := 0; i < n; i += replayBatch {
				m.ApplyBatch(logs[i:min(i+replayBatch, n)])
			}
			return m
		}
		b.Run(name+"/check", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				for _, l := range logs {
					if err := new(Machine).CheckEntry(l.Data); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
		b.Run(name+"/log", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				replay(n + MaxHistoryChanges) // the older part of a long log
			}
		})
		b.Run(name+"/log-unshared", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				replay(0)
			}
		})
		b.Run(name+"/snapshot", func(b *testing.B) {
			var whole bytes.Buffer
			if err := WriteSnapshot(&whole, replay(0).View()); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				if err := NewMachine().Restore(io.NopCloser(bytes.NewReader(whole.Bytes()))); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// fullRegistration returns registration i of n. It registers an instance of one of n/4 services on
// one of n/10 nodes, with one check for the node and one for the instance.
func fullRegistration(i, n int) *health.Register {
	name, node := fmt.Sprintf("filled-%d", i%(n/4)), fmt.Sprintf("node-%d", i%(n/10))
	id := fmt.Sprintf("%s-%d", name, i)
	return &health.Register{
		Node: catalog.Node{Name: node, Address: fmt.Sprintf("127.2.%d.%d", i%(n/10)/250, i%(n/10)%250+1)},
		Service: &catalog.Service{
			ID: id, Name: name, Port: 1024 + i, Tags: []string{"primary", "v1"}, Meta: map[string]string{"version": "1.2.3"},
			Weights: catalog.Weights{Passing: 1, Warning: 1},
		},
		Checks: []health.Check{
			{ID: "host", Name: "host", Status: health.Passing},
			{ID: "service:" + id, Name: "service", ServiceID: id, Status: health.Passing},
		},
	}
}

// BenchmarkRowCodec compares package canonical with the msgpack library on the work that
// loading a snapshot does for an instance and its check: decode, then encode to hash.
func BenchmarkRowCodec(b *testing.B) {
	r, rows, d := fullRegistration(1, 100), newRowEncoder(), newDecoder()
	encoded := [][]byte{rows.append(nil, r.Service), rows.append(nil, &r.Checks[1])}
	b.Run("canonical", func(b *testing.B) {
		for b.Loop() {
			for _, e := range encoded {
				row := newRow(e[0])
				if err := d.decode(e[1:], row); err != nil {
					b.Fatal(err)
				}
				rows.inPlace(nil, row)
			}
		}
	})
	b.Run("library", func(b *testing.B) {
		for b.Loop() {
			for _, e := range encoded {
				row := newRow(e[0])
				d.dec.ResetBytes(e[1:])
				d.dec.MustDecode(row)
				rows.enc.ResetBytes(&rows.body)
				rows.enc.MustEncode(row)
			}
		}
	})
}
