package fair

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestRateLimitsTheHeaviestCaller(t *testing.T) {
	const perSecond, seconds = 20, 30
	light := Of("token", "host", "web")
	for name, heavy := range map[string]func(n int) Caller{
		"another token":             func(int) Caller { return Of("other", "host", "web") },
		"the same token and host":   func(int) Caller { return Of("token", "host", "batch") },
		"three hosts":               func(n int) Caller { return Of("token", fmt.Sprint(n%3), "web") },
		"invented hosts":            func(n int) Caller { return Of("other", fmt.Sprint(n), "web") },
		"invented names, one token": func(n int) Caller { return Of("token", "other", fmt.Sprint(n)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var r Rate
			r.Set(perSecond, perSecond)
			admitted := 0
			for n := range seconds * 1000 {
				if time.Sleep(time.Millisecond); r.Allow(heavy(n)) {
					admitted++
				}
				if n%1000 > 995 { // a burst of four
					if admitted++; !r.Allow(light) {
						t.Fatalf("%s: the light caller was rejected after %d ms", name, n)
					}
				}
			}
			if admitted < perSecond*seconds || admitted > perSecond*(seconds+4) {
				t.Errorf("%s: %d requests in %d seconds at a rate of %d", name, admitted, seconds, perSecond)
			}
			time.Sleep(5 * time.Second)
			if r.drain(); len(r.bucket.groups) > 0 {
				t.Errorf("%s: %d groups outlive their requests", name, len(r.bucket.groups))
			}
		})
	}
}

func TestRateIsSharedEqually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Rate
		r.Set(100, 10)
		admitted := map[string]int{}
		for range 10_000 {
			time.Sleep(time.Millisecond)
			for i, token := range []string{"a", "a", "a", "a", "b"} {
				if r.Allow(Of(token, fmt.Sprint(i))) {
					admitted[token]++
				}
			}
		}
		if a, b := admitted["a"], admitted["b"]; min(a, b) < 490 || max(a, b) > 520 {
			t.Errorf("admitted %v, want about 500 each", admitted)
		}
	})
}

func TestDisplaced(t *testing.T) {
	var tree Tree[string]
	var items []Item[string]
	for _, name := range []string{"bx1", "ay1", "ax1", "ax2", "ax3", "bx2", "ay2", "ax4"} {
		items = append(items, tree.Add(Of(name[:1], name[1:2]), name))
	}
	for i, c := range []struct {
		group, caller Caller
		want          string
	}{
		{Of(), Of("c", "x"), "ax1"},
		{Of(), Of("b", "x"), "ax1"},
		{Of(), Of("a", "y"), "ax1"},
		{Of(), Of("a", "x"), ""},
		{Of("b"), Of("b", "y"), "bx1"},
		{Of("b"), Of("b", "x"), ""},
		{Of("c"), Of("c", "x"), ""},
	} {
		if got := tree.Displaced(c.group, c.caller); got != c.want {
			t.Errorf("case %d displaces %q, want %q", i, got, c.want)
		}
	}
	if all, b, none := tree.Newest(Of()), tree.Newest(Of("b", "x")), tree.Newest(Of("c")); all != "ax4" || b != "bx2" || none != "" {
		t.Errorf("the newest items are %q, %q and %q", all, b, none)
	}
	if !tree.Remove(items[2]) || tree.Remove(items[2]) || tree.Heaviest(Of()) != "ax2" || tree.Count(Of("a")) != 5 {
		t.Error("the item was not removed exactly once")
	}
	if got := tree.Displaced(Of(), Of("a", "y")); got != "" {
		t.Errorf("a difference of one displaces %q", got)
	}
	for _, item := range items {
		tree.Remove(item)
	}
	if len(tree.groups) > 0 || tree.Heaviest(Of()) != "" {
		t.Errorf("an empty tree has %d groups", len(tree.groups))
	}
}
