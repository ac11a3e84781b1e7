package api

import (
	"bytes"
	"encoding/json"
	"math"
	"testing"

	"github.com/muster-sd/muster/kv"
)

// The hand-written encoder for KV entries produces the same output as encoding/json, whatever bytes
// the entries contain.
func TestEntriesAsTheLibraryWritesThem(t *testing.T) {
	list := entries{{}, {LockIndex: 1, Key: "a/b c", Flags: math.MaxUint64, Value: []byte{0}, Session: "s", CreateIndex: 2, ModifyIndex: 3}}
	for c := range 256 {
		list = append(list, &kv.Entry{Key: "a" + string([]byte{byte(c)}) + "b", Value: make([]byte, c)}, &kv.Entry{Key: string(rune(8100 + c)), Session: string(rune(c))})
	}
	var shown []entry
	for _, e := range list {
		shown = append(shown, newEntry(e))
	}
	want, err := json.Marshal(shown)
	if err != nil {
		t.Fatal(err)
	}
	if got := new(bytes.Buffer); list.writeJSON(got) != nil || got.String() != string(want) {
		t.Errorf("they are written as\n%s\nby the library as\n%s", got, want)
	}
}
