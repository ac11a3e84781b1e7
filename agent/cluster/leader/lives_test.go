package leader

import (
	"errors"
	"testing"
	"time"

	"github.com/muster-sd/muster/kv"
)

// TestKeysLiveAsLongAsTheyWereGiven uses keys with a TTL of 10 s, a TTL of an hour, and no TTL. No
// key expires early, or as much as two seconds late.
func TestKeysLiveAsLongAsTheyWereGiven(t *testing.T) {
	write := func(key, value string, life time.Duration) any {
		return &kv.Write{TTL: life, Op: kv.TxnOp{Verb: kv.VerbSet, Key: key, Value: []byte(value)}}
	}
	const life = 10 * time.Second
	for _, c := range []struct {
		name  string
		story func(w *world)
		ends  bool // whether the key must expire after another 10 s
	}{
		{"written once", func(*world) {}, true},
		{"written again", func(w *world) { time.Sleep(life - time.Second); w.do(write("short", "x", life)) }, true},
		{"written with another value", func(w *world) { time.Sleep(life - time.Second); w.do(write("short", "y", life)) }, true},
		{"written for ever", func(w *world) { time.Sleep(life - time.Second); w.do(&kv.Set{Key: "short", Value: []byte("x")}) }, false},
		{"deleted", func(w *world) { w.do(&kv.Delete{Key: "short"}) }, false},
		{"deleted and written", func(w *world) {
			time.Sleep(life - time.Second)
			w.do(&kv.Delete{Key: "short"})
			w.do(write("short", "x", life))
		}, true},
	} {
		inTestTime(t, func(t *testing.T, w *world) {
			w.do(write("short", "x", life))
			w.do(write("long", "x", time.Hour))
			w.do(&kv.Set{Key: "ever"})
			w.took()
			c.story(w)
			time.Sleep(life - time.Millisecond)
			if got := w.took(); len(got) != 0 {
				t.Errorf("%s: %+v came early", c.name, got[0])
			}
			time.Sleep(2 * time.Second)
			if got := w.took(); (len(got) == 1) != c.ends {
				t.Errorf("%s: %d commands came at the end", c.name, len(got))
			}
			e, _ := w.machine.View().KV.Get(&kv.Get{Key: "short"}, nil)
			if there := e != nil; there != (c.name == "written for ever") {
				t.Errorf("%s: the key is there: %v", c.name, there)
			}
			if keys, _ := w.machine.View().KV.Keys(&kv.Keys{}, nil); len(keys) < 2 {
				t.Errorf("%s: only %q are left", c.name, keys)
			}
		})
	}
}

// TestAKeyThatWasWrittenMeanwhileStays checks that a delayed expiry command does not delete a key
// that has been written again.
func TestAKeyThatWasWrittenMeanwhileStays(t *testing.T) {
	inTestTime(t, func(t *testing.T, w *world) {
		again := &kv.Write{TTL: time.Minute, Op: kv.TxnOp{Verb: kv.VerbSet, Key: "a"}}
		w.do(again)
		w.failWith(errors.New("no quorum"))
		time.Sleep(time.Minute + 2*time.Second)
		late := w.took()
		w.failWith(nil)
		w.do(again)
		w.do(late[0])
		if e, _ := w.machine.View().KV.Get(&kv.Get{Key: "a"}, nil); e == nil {
			t.Errorf("%+v removed a key that was written since", late[0])
		}
	})
}
