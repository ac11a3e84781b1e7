package testenv

import (
	"cmp"
	"os"
	"strconv"
	"testing"
)

// seed is read at startup, because tests may clear the environment.
var seed = cmp.Or(os.Getenv("MUSTER_TEST_SEED"), "1")

// Seed returns the first seed of a randomized test: the value of MUSTER_TEST_SEED, or else 1.
func Seed(t testing.TB) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(seed, 10, 64)
	if err != nil {
		t.Fatalf("MUSTER_TEST_SEED must be an unsigned 64-bit integer, but is %q", seed)
	}
	return n
}
