package state

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/kv/etcd"
)

// The hand-written etcd encoding must cover every field. A field that it lacks would be lost from
// the log or from snapshots.
func TestEtcdEncodingKeepsEveryField(t *testing.T) {
	write, result, version, meta := new(etcd.Write), new(etcd.Result), new(etcd.Version), new(etcd.Meta)
	all := []any{write, result, version, meta}
	for _, v := range all {
		fill(t, v)
	}
	meta.Import = nil // left to the library
	write.Op, result.Versions, result.Results = etcd.Op{Put: write.Op.Put}, nil, nil
	for _, v := range all {
		var c canonical.Codec
		b, ok := c.Write(nil, v)
		if want := library(t, v); v != result && !bytes.Equal(b, want) {
			t.Errorf("%T is encoded as %q, want %q", v, b, want)
		}
		got := reflect.New(reflect.TypeOf(v).Elem()).Interface()
		if !ok || !c.Read(b, got) || !reflect.DeepEqual(got, v) {
			t.Errorf("decoded %+v, want %+v", got, v)
		}
	}
}

// Released state hashes depend on these exact bytes. Unlike the msgpack library, the hand-written
// encoding omits zero fields.
func TestEtcdRowsOmitZeroFields(t *testing.T) {
	for want, row := range map[string]*etcd.Version{
		"\x82\xa3Key\xa1k\xa3Mod\x02":                      {Key: "k", ModRevision: 2},
		"\x83\xa3Key\xa1k\xa5Value\xc4\x00\xa7Version\x01": {Key: "k", Value: []byte{}, Version: 1},
	} {
		if got := newRowEncoder().append(nil, row)[1:]; string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
