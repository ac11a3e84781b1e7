package rpc

import (
	"errors"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

func FuzzDecodeRequest(f *testing.F) {
	for _, query := range []bool{false, true} {
		r := request{from: "b", token: "t", datacenter: "dc1", forwarded: true, options: mvcc.ReadOptions{Index: 7, Wait: time.Second, Mode: 1}}
		whole, _ := r.append(nil, query, 3, MaxMessageBytes)
		f.Add(append(whole, "abc"...), query, uint16(0))
		cut, first := r.append(nil, query, 1<<20, 100)
		f.Add(append(cut, pattern(first)...), query, uint16(9))
	}
	f.Add([]byte{2, 0}, false, uint16(1))
	f.Fuzz(func(t *testing.T, data []byte, query bool, pieces uint16) {
		beyond := int(pieces)
		r, part, total, err := decodeRequest(data, beyond, query, "b")
		if err != nil {
			if !errors.Is(err, errMalformed) {
				t.Fatalf("error %v", err)
			}
			return
		}
		if total > MaxRequestBytes && total != len(part)+beyond || len(part)+beyond > total || len(r.from) > MaxIDBytes || len(r.token) > MaxTokenBytes || len(r.datacenter) > MaxDatacenterBytes {
			t.Fatalf("accepted %+v, %d of %d", r, len(part), total)
		}
		room := 1 << 30
		if total > len(part)+beyond {
			room = 0 // force the body to be split
		}
		again, _ := r.append(nil, query, total, room)
		s, _, n, err := decodeRequest(append(again, part...), beyond, query, "")
		if err != nil || s != r || n != total {
			t.Fatalf("%+v, %d came back as %+v, %d, %v", r, total, s, n, err)
		}
	})
}

func FuzzDecodeReply(f *testing.F) {
	f.Add([]byte(encodeResult([]byte("abc")).Materialize()))
	f.Add([]byte(encodeError(errorCoded, mvcc.NoLeader, "No cluster leader").Materialize()))
	f.Add([]byte(encodeError(errorDeadline, 0, "").Materialize()))
	f.Add([]byte{wireFormat, replyPart, 1})
	a := answer{mvcc.Meta{Index: 9, Epoch: 1 << 63, KnownLeader: true, LastContact: 3, Mode: 1}, true, true, Digest{1}}
	whole, _ := a.append(nil, 3, MaxMessageBytes)
	f.Add(append(whole, "abc"...))
	cut, first := a.append(nil, 1<<20, 100)
	f.Add(append(cut, pattern(first)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := decodeReply(data, 0)
		if err != nil {
			if !errors.Is(err, errMalformed) {
				t.Fatalf("error %v", err)
			}
			return
		}
		if (p.kind == replyError) != (p.err != nil) || p.err != nil && len(p.err.Error()) > MaxErrorBytes {
			t.Fatalf("kind %d with error %v", p.kind, p.err)
		}
		if p.kind != replyAnswer {
			return
		}
		room := 1 << 30
		if p.total > len(p.part) {
			room = 0
		}
		again, _ := p.append(nil, p.total, room)
		q, err := decodeReply(append(again, p.part...), 0)
		if err != nil || q.answer != p.answer || q.total != p.total {
			t.Fatalf("%+v came back as %+v, %v", p, q, err)
		}
	})
}
