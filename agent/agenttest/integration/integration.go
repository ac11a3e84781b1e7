// Package integration holds the helpers that are shared by tests of whole agents. The tests are in
// its subdirectories, grouped by subject. Tests that need an agent's unexported state are in
// package agent.
package integration

import (
	"flag"
	"fmt"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

var chaosSeed = flag.Uint64("chaos.seed", 0, "seed of the randomized tests; 0 takes MUSTER_TEST_SEED")

// Seed returns and logs the seed for a randomized test.
func Seed(t *testing.T) uint64 {
	t.Helper()
	seed := *chaosSeed
	if seed == 0 {
		seed = testenv.Seed(t)
	}
	t.Logf("to do the same again: -chaos.seed=%d", seed)
	return seed
}

// Check returns the formatted error unless the condition holds.
func Check(holds bool, text string, args ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(text, args...)
}
