package state

import (
	"reflect"
	"testing"

	"github.com/muster-sd/muster/health"
)

// populate sets every string, list, map and pointer below v.
func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("text")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			populate(field)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		populate(v.Index(0))
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		populate(key)
		populate(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	}
}

func TestEntriesSizeCountsEveryField(t *testing.T) {
	var entries []health.Entry
	populate(reflect.ValueOf(&entries).Elem())
	if got, want := entriesSize(entries), heapSize(reflect.ValueOf(entries)); got != want {
		t.Errorf("got %d bytes, want %d", got, want)
	}
}
