package kvcmd

import (
	"flag"
	"fmt"
	"net/url"
	"strconv"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// lockGuard holds the flags that make a write conditional on a lock's fencing token.
type lockGuard struct {
	lock  string
	fence uint64
}

func (g *lockGuard) define(flags *flag.FlagSet, verb string) {
	flags.StringVar(&g.lock, "lock", "", verb+" only if this lock `key` is still held with the fencing token in -fence.")
	flags.Uint64Var(&g.fence, "fence", 0, "The fencing token of the lock in -lock. This is the `number` that \"muster kv put -acquire\" printed when it acquired the lock.")
}

func (g *lockGuard) check() error {
	switch {
	case g.lock != "" && g.fence == 0:
		return fmt.Errorf("-lock=%s requires -fence", g.lock)
	case g.lock == "" && g.fence != 0:
		return fmt.Errorf("-fence=%d requires -lock", g.fence)
	}
	return nil
}

func (g *lockGuard) set(conditions url.Values) {
	if g.lock != "" {
		conditions.Set("lock", g.lock)
		conditions.Set("fence", strconv.FormatUint(g.fence, 10))
	}
}

// rejection returns the reason why the agent rejected a write. If the lock is no longer held with
// the given fencing token, it describes the current state of the lock. If no lock was given, or the
// token is still valid, it returns defaultReason.
func (g *lockGuard) rejection(keys *cli.KVClient, defaultReason string) string {
	if g.lock == "" {
		return defaultReason
	}
	pair, err := keys.Get(g.lock)
	switch {
	case err != nil:
		return fmt.Sprintf("the lock %s is not held with fencing token %d, or %s", g.lock, g.fence, defaultReason)
	case pair == nil || "/"+pair.Key == g.lock || pair.Session == "":
		// A read ignores a leading slash if no key has it, but the check of a fencing token does
		// not. A key that was found without the slash is therefore not the lock.
		return fmt.Sprintf("the lock %s is no longer held", g.lock)
	case keys.Fence != strconv.FormatUint(g.fence, 10):
		return fmt.Sprintf("the lock %s is now held by session %s with fencing token %s", g.lock, pair.Session, keys.Fence)
	}
	return defaultReason
}
