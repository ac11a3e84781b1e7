package cache

import (
	"fmt"
	"testing"
)

func TestCacheIsBounded(t *testing.T) {
	c := New[string, int](100, 1000)
	used := func() (sum int) {
		for _, e := range c.items {
			sum += e.size
		}
		return sum
	}
	for i := range 500 {
		key := fmt.Sprint(i % 150)
		c.Put(key, i, i%40)
		if got, ok := c.Get(key); !ok || got != i {
			t.Fatalf("%s is %d, %t after %d was put", key, got, ok, i)
		}
		if c.Len() > 100 || c.used > 1000 || c.used != used() {
			t.Fatalf("%d entries with %d bytes, counted as %d", c.Len(), used(), c.used)
		}
	}
	c.Put("large", 1, 251)
	if _, ok := c.Get("large"); ok {
		t.Error("a value that takes more than a quarter is kept")
	}
	c.Put("0", 1, 10)
	c.Put("0", 2, 251)
	if v, ok := c.Get("0"); ok {
		t.Errorf("the old value %d outlives a new one that is not kept", v)
	}
}

func TestCacheWithoutALimitOfBytes(t *testing.T) {
	c := New[string, string](2, 0)
	for _, key := range []string{"a", "b", "c"} {
		c.Put(key, key, 1<<30)
	}
	if v, ok := c.Get("c"); c.Len() != 2 || v != "c" || !ok {
		t.Errorf("%d entries, c is %q", c.Len(), v)
	}
}

func TestGetOrPut(t *testing.T) {
	c := New[string, *int](10, 100)
	old := func(v *int) bool { return *v == 1 }
	one := c.GetOrPut("a", old, func() *int { n := 1; return &n })
	if again := c.GetOrPut("a", old, func() *int { t.Error("made again"); return nil }); again != one {
		t.Error("two callers got two values")
	}
	two := c.GetOrPut("a", func(v *int) bool { return *v == 2 }, func() *int { n := 2; return &n })
	c.Resize("a", func(v *int) bool { return v == one }, 20)
	if c.used != 0 {
		t.Error("the size of a value that was replaced is counted")
	}
	c.Resize("a", func(v *int) bool { return v == two }, 20)
	if c.used != 20 {
		t.Errorf("%d bytes are counted, want 20", c.used)
	}
	c.Resize("a", func(v *int) bool { return v == two }, 26)
	if _, ok := c.Get("a"); ok || c.used != 0 {
		t.Error("a value that grew over a quarter is kept")
	}
}
