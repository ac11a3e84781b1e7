package kvcmd

import (
	"flag"
	"fmt"
	"net/url"
	"strconv"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// lockGuard are the flags of commands that change keys only while a lock is held.
type lockGuard struct {
	lock  string
	fence uint64
}

func (g *lockGuard) define(flags *flag.FlagSet, does string) {
	flags.StringVar(&g.lock, "lock", "", does+" only while this `key` is held under -fence.")
	flags.Uint64Var(&g.fence, "fence", 0, "The `number` that -acquire printed for the key that -lock names.")
}

func (g *lockGuard) check() error {
	switch {
	case g.lock != "" && g.fence == 0:
		return fmt.Errorf("-lock=%s needs the -fence under which it is held", g.lock)
	case g.lock == "" && g.fence != 0:
		return fmt.Errorf("-fence=%d needs the -lock that is held under it", g.fence)
	}
	return nil
}

func (g *lockGuard) set(conditions url.Values) {
	if g.lock != "" {
		conditions.Set("lock", g.lock)
		conditions.Set("fence", strconv.FormatUint(g.fence, 10))
	}
}

// refusal says why a change was not carried out: who holds the lock now, or, if that is still
// held under the fence, what else is wrong.
func (g *lockGuard) refusal(keys *cli.KVClient, otherwise string) string {
	if g.lock == "" {
		return otherwise
	}
	pair, err := keys.Get(g.lock)
	switch {
	case err != nil:
		return fmt.Sprintf("the lock %s is not held under the fence %d, or %s", g.lock, g.fence, otherwise)
	case pair == nil || "/"+pair.Key == g.lock || pair.Session == "": // a read may drop the slash, a guard does not
		return fmt.Sprintf("nobody holds the lock %s any more", g.lock)
	case keys.Fence != strconv.FormatUint(g.fence, 10):
		return fmt.Sprintf("the lock %s is held by the session %s now, under the fence %s", g.lock, pair.Session, keys.Fence)
	}
	return otherwise
}
