package state

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv"
)

// eachResponseType calls f with every declared query and the type of its response.
func eachResponseType(f func(q any, response reflect.Type)) {
	for _, kind := range queryKinds() {
		q := newQuery(kind)
		f(q, reflect.TypeOf(schema.queries.of(q).response.zero))
	}
}

func TestStreamedAnswersRoundTrip(t *testing.T) {
	eachResponseType(func(q any, response reflect.Type) {
		values := variants(t, response)
		if _, ok := q.(*kv.List); ok { // the library encodes some of these rows, and package canonical the others
			values = append(values, []*kv.Entry{{Key: "a"}, {Value: make([]byte, 3*streamBufferBytes)}, nil, {FencingToken: 1}, {Key: "z"}})
		}
		for _, value := range values {
			var streamed bytes.Buffer
			if err := WriteQueryResult(&streamed, value); err != nil {
				t.Fatal(err)
			}
			// Agents compute the checksum of a subscribed result from its encoding.
			if whole, _ := EncodeQueryResult(value); Subscribable(q) && !bytes.Equal(whole, streamed.Bytes()) {
				t.Errorf("%T: the streamed encoding differs", q)
			}
			if got, err := DecodeQueryResult(q, streamed.Bytes()); err != nil || !reflect.DeepEqual(got, value) {
				t.Errorf("%T: decoded %s (%v), want %s", q, printed(got), err, printed(value))
			}
			size := streamed.Len()
			if got, err := ReadQueryResult(q, iotest.HalfReader(&streamed), size); err != nil || !reflect.DeepEqual(got, value) {
				t.Errorf("%T: read %s (%v), want %s", q, printed(got), err, printed(value))
			}
		}
	})
}

func TestDamagedStreamsAreRefused(t *testing.T) {
	keys, _ := EncodeQueryResult([]string{"a", "b"})
	for _, c := range []struct {
		q    any
		body []byte
		want string
	}{
		{&kv.Keys{}, keys[:1], "a response of 1 bytes is shorter"},
		{&kv.Keys{}, keys[:len(keys)-1], "cannot decode the body of a response of kind 18"},
		{&kv.List{}, keys, "unexpected response kind 18"},
		{&health.ServiceQuery{}, keys, "unexpected response kind 18"},
		{struct{}{}, keys, "unknown query type"},
	} {
		if _, err := ReadQueryResult(c.q, bytes.NewReader(c.body), len(c.body)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%T: got %v, want an error with %q", c.q, err, c.want)
		}
	}
}

type failingWriter struct{ err error }

func (w failingWriter) Write([]byte) (int, error) { return 0, w.err }

func TestWriteAnswerReturnsTheWritersError(t *testing.T) {
	gone := errors.New("the caller is gone")
	for _, value := range []any{[]string{"a"}, make([]string, 1e5), make([]*kv.Entry, 1e5), make([]health.Entry, 1e5)} {
		if err := WriteQueryResult(failingWriter{gone}, value); err != gone {
			t.Errorf("%T: got %v", value, err)
		}
	}
}

// grow repeats the first element of each outermost list in v, and reports whether v has any list.
func grow(v reflect.Value, n int) (grown bool) {
	switch v.Kind() {
	case reflect.Pointer:
		return !v.IsNil() && grow(v.Elem(), n)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() && grow(v.Field(i), n) {
				grown = true
			}
		}
	case reflect.Slice:
		if v.Len() == 0 {
			return false
		}
		longer := reflect.MakeSlice(v.Type(), n, n)
		for i := range n {
			longer.Index(i).Set(v.Index(0))
		}
		v.Set(longer)
		return true
	}
	return grown
}

// heapWatcher is a writer that finds the highest live heap while it is being written to.
type heapWatcher struct {
	written, every int
	peak           uint64
}

func liveHeap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (w *heapWatcher) Write(b []byte) (int, error) {
	if (w.written+len(b))/w.every > w.written/w.every {
		w.peak = max(w.peak, liveHeap())
	}
	w.written += len(b)
	runtime.KeepAlive(b)
	return len(b), nil
}

// A server sends the result of every query through WriteQueryResult. This test fails if that function
// builds the encoding of a new or changed result type in memory, because a few callers with a large
// result could then kill a server.
func TestEveryResultIsStreamed(t *testing.T) {
	testenv.SingleThreaded(t)
	const wanted = 2 << 20
	sizeOf := func(value any) int {
		var size byteCounter
		if err := WriteQueryResult(&size, value); err != nil {
			t.Fatal(err)
		}
		return int(size.n)
	}
	tested := 0
	eachResponseType(func(q any, response reflect.Type) {
		v := reflect.New(response).Elem()
		fillValue(t, v, "", new(int))
		if !grow(v, 10) {
			return
		}
		small := sizeOf(v.Interface())
		grow(v, 110)
		perRow := (sizeOf(v.Interface()) - small) / 100
		if perRow == 0 { // the lists are not part of the encoding
			return
		}
		grow(v, wanted/perRow)
		tested++
		w, before := heapWatcher{every: wanted * 3 / 4}, liveHeap()
		if err := WriteQueryResult(&w, v.Interface()); err != nil {
			t.Fatal(err)
		}
		if w.peak == 0 || w.peak > before+wanted/8 {
			t.Errorf("%T: the heap grew from %d to %d bytes for a result of %d bytes", q, before, w.peak, w.written)
		}
		runtime.KeepAlive(v)
	})
	if tested < 50 {
		t.Errorf("only %d result types were tested", tested)
	}
}

func TestLargeResultOfATransactionIsAllocatedOnce(t *testing.T) {
	testenv.SingleThreaded(t)
	r := Result{OK: true, Txn: &health.Outcome{Results: make([]health.TxnResult, 500)}}
	for i := range r.Txn.Results {
		r.Txn.Results[i].KV = &kv.Entry{Key: "k", Value: make([]byte, 10<<10)}
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	b, err := EncodeResult(r)
	runtime.ReadMemStats(&after)
	if used := int(after.TotalAlloc - before.TotalAlloc); err != nil || used > len(b)*3/2 {
		t.Errorf("a result of %d bytes took %d bytes: %v", len(b), used, err)
	}
	if got, err := DecodeResult(b); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("the decoded result differs: %v", err)
	}
}

func FuzzReadAnswer(f *testing.F) {
	eachResponseType(func(q any, response reflect.Type) {
		b, _ := EncodeQueryResult(variants(f, response)[1])
		f.Add(schema.queries.of(q).kind, b)
	})
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		q := newQuery(kind)
		if q == nil {
			return
		}
		if value, err := ReadQueryResult(q, bytes.NewReader(b), len(b)); err == nil && WriteQueryResult(io.Discard, value) != nil {
			t.Errorf("%T: cannot encode what was decoded", q)
		}
	})
}
