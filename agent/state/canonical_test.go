package state

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// byHand returns a new value of each type whose hand-written encoding must equal the msgpack
// library's.
func byHand() []any {
	return []any{new(health.Register), new(kv.Set), new(kv.Entry), new(catalog.Node), new(catalog.Service),
		new(health.Check), new(catalog.LastModified), new(health.LastModified)}
}

// library returns the msgpack library's encoding of v.
func library(t *testing.T, v any) []byte {
	t.Helper()
	var b []byte
	if err := codec.NewEncoderBytes(&b, handle).Encode(v); err != nil {
		t.Fatal(err)
	}
	return b
}

// randomize sets all fields of v recursively to random values. It prefers zero, and lengths and
// numbers at the boundaries where their encoding changes.
func randomize(r *rand.Rand, v reflect.Value) {
	edges := []uint64{0, 1, 15, 16, 31, 32, 127, 128, 255, 256, 32767, 32768, 65535, 65536, 1<<31 - 1, 1 << 31, 1<<32 - 1, 1 << 32, 1<<63 - 1}
	edge := edges[r.IntN(len(edges))]
	length := int(edges[r.IntN(4)])
	if r.IntN(3) == 0 {
		v.SetZero()
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(strings.Repeat("x\xff", int(edges[r.IntN(10)])/2))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(edge) * int64(1-2*r.IntN(2)))
	case reflect.Uint64:
		v.SetUint(edge * uint64(1+r.IntN(2)))
	case reflect.Uint8:
		v.SetUint(edge & 0xff)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		randomize(r, v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			randomize(r, field)
		}
		if s, ok := v.Addr().Interface().(*catalog.Service); ok && len(s.Ports) == 0 {
			s.Ports = nil // an empty list is omitted
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), length, length))
		for i := range length {
			randomize(r, v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for i := range length {
			value := reflect.New(v.Type().Elem()).Elem()
			randomize(r, value)
			v.SetMapIndex(reflect.ValueOf(fmt.Sprint("key-", i)), value)
		}
	default:
		panic(v.Kind())
	}
}

// TestByHandIsWhatTheLibraryDoes compares the hand-written encoding with the msgpack library on
// random values, and reuses one encoder and decoder for all of them.
//
// If this test fails after you have added a field, add the field to package canonical too. Write a
// field with omitempty only if it is set, as that package does for the named ports of an instance.
func TestByHandIsWhatTheLibraryDoes(t *testing.T) {
	var c canonical.Codec
	for _, v := range byHand() {
		typ := reflect.TypeOf(v).Elem()
		again := reflect.New(typ).Interface()
		t.Run(typ.String(), func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 2))
			for i := range 300 {
				if i > 0 {
					randomize(r, reflect.ValueOf(v).Elem())
					if e, ok := v.(*kv.Entry); ok {
						e.FencingToken, e.TTL, e.TTLIndex, e.TTLStartedAt = 0, 0, 0, 0 // TestLockedEntriesAreWrittenByTheLibrary covers these fields
					}
				}
				want := library(t, v)
				if got, ok := c.Write([]byte{7}, v); !ok || !bytes.Equal(got[1:], want) {
					t.Fatalf("%+v is written as\n%q, by the library as\n%q", v, got[1:], want)
				}
				if ok := c.Read(want, again); !ok || !reflect.DeepEqual(again, v) {
					t.Fatalf("%q\nis read as %+v (%v), want %+v", want, again, ok, v)
				}
			}
		})
	}
}

// TestWritersShareRows encodes the same values concurrently, so that the race detector catches an
// encoder that modifies them. All readers of a view share its rows.
func TestWritersShareRows(t *testing.T) {
	for _, v := range byHand() {
		want := library(t, v)
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				var c canonical.Codec
				if got, ok := c.Write(nil, v); !ok || !bytes.Equal(got, want) {
					t.Errorf("%T is written as %q, by the library as %q", v, got, want)
				}
			})
		}
		wg.Wait()
	}
}

// TestLockedEntriesAreWrittenByTheLibrary encodes and decodes a KV entry whose omitempty fields are
// set. The hand-written encoding must leave such an entry to the library.
func TestLockedEntriesAreWrittenByTheLibrary(t *testing.T) {
	e := &kv.Entry{}
	fill(t, e)
	b := newRowEncoder().append(nil, e)
	if want := append([]byte{rowSpecOf(e).kind}, library(t, e)...); !bytes.Equal(b, want) {
		t.Errorf("%+v is written as\n%q, by the library as\n%q", e, b, want)
	}
	again := &kv.Entry{}
	if err := newDecoder().decode(b[1:], again); err != nil || !reflect.DeepEqual(again, e) {
		t.Errorf("read as %+v, %v, want %+v", again, err, e)
	}
}

// TestByHandLeavesDamageToTheLibrary corrupts and truncates encoded values. Whenever the
// hand-written decoder still accepts the input, its result must equal the library's.
func TestByHandLeavesDamageToTheLibrary(t *testing.T) {
	var c canonical.Codec
	r := rand.New(rand.NewPCG(3, 4))
	left := 0
	for _, v := range byHand() {
		for range 300 {
			fill(t, v)
			b := library(t, v)
			if r.IntN(4) == 0 {
				b = b[:r.IntN(len(b))]
			} else {
				b[r.IntN(len(b))] ^= 1 << r.IntN(8)
			}
			got, want := reflect.New(reflect.TypeOf(v).Elem()).Interface(), reflect.New(reflect.TypeOf(v).Elem()).Interface()
			if !c.Read(b, got) {
				left++
				if !reflect.ValueOf(got).Elem().IsZero() {
					t.Fatalf("of %q something stayed: %+v", b, got)
				}
				continue
			}
			if err := codec.NewDecoderBytes(b, handle).Decode(want); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%q is read as %+v, by the library as %+v, %v", b, got, want, err)
			}
		}
	}
	if left == 0 {
		t.Error("nothing was left to the library")
	}
}
