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
		Put(c, key, i, i%40)
		if got, ok := Get(c, key); !ok || got != i {
			t.Fatalf("%s is %d, %t after %d was put", key, got, ok, i)
		}
		if Len(c) > 100 || c.used > 1000 || c.used != used() {
			t.Fatalf("%d entries with %d bytes, counted as %d", Len(c), used(), c.used)
		}
	}
	Put(c, "large", 1, 251)
	if _, ok := Get(c, "large"); ok {
		t.Error("a value that takes more than a quarter is kept")
	}
	Put(c, "0", 1, 10)
	Put(c, "0", 2, 251)
	if v, ok := Get(c, "0"); ok {
		t.Errorf("the old value %d outlives a new one that is not kept", v)
	}
}

func TestCacheWithoutALimitOfBytes(t *testing.T) {
	c := New[string, string](2, 0)
	for _, key := range []string{"a", "b", "c"} {
		Put(c, key, key, 1<<30)
	}
	if v, ok := Get(c, "c"); Len(c) != 2 || v != "c" || !ok {
		t.Errorf("%d entries, c is %q", Len(c), v)
	}
}

func TestGetOrPut(t *testing.T) {
	c := New[string, *int](10, 100)
	old := func(v *int) bool { return *v == 1 }
	one := GetOrPut(c, "a", old, func() *int { n := 1; return &n })
	if again := GetOrPut(c, "a", old, func() *int { t.Error("made again"); return nil }); again != one {
		t.Error("two callers got two values")
	}
	two := GetOrPut(c, "a", func(v *int) bool { return *v == 2 }, func() *int { n := 2; return &n })
	Resize(c, "a", func(v *int) bool { return v == one }, 20)
	if c.used != 0 {
		t.Error("the size of a value that was replaced is counted")
	}
	Resize(c, "a", func(v *int) bool { return v == two }, 20)
	if c.used != 20 {
		t.Errorf("%d bytes are counted, want 20", c.used)
	}
	Resize(c, "a", func(v *int) bool { return v == two }, 26)
	if _, ok := Get(c, "a"); ok || c.used != 0 {
		t.Error("a value that grew over a quarter is kept")
	}
}
