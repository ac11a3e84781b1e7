package state

import (
	"reflect"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/kv/znode"
)

func TestZnodeEncodingKeepsEveryField(t *testing.T) {
	write, written := new(znode.Write), new(znode.Written)
	fill(t, write)
	fill(t, written)
	nullAndEmpty := &znode.Write{Batches: []znode.Batch{{Requests: []znode.Request{{{Version: -1}, {Data: []byte{}}}}}}}
	for _, want := range []any{write, written, nullAndEmpty, &znode.Written{Outcomes: []znode.Outcome{{Code: znode.NoNode}}}} {
		var c canonical.Codec
		b, _ := c.Write(nil, want)
		typ := reflect.TypeOf(want).Elem()
		if got := reflect.New(typ).Interface(); !c.Read(b, got) || !reflect.DeepEqual(got, want) {
			t.Errorf("read %+v, want %+v", got, want)
		}
		got := reflect.New(typ).Interface()
		if err := codec.NewDecoderBytes(b, handle).Decode(got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the library read %+v, %v, want %+v", got, err, want)
		}
	}
}
