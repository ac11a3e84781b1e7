package kvcmd

// A read of "/app/name" falls back to "app/name" if no key matches the name with the slash. A write
// or a deletion never falls back, because `kv delete -recurse "/$UNSET"` would then empty the store.
// A change can therefore miss the keys that the user has just read under the same name. This file
// detects such changes so that the commands can report them.

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// connectForChange returns the client for a command that changes keys. The client ignores -stale,
// because an outdated read could make a successful deletion look as if it had missed its keys.
func connectForChange(connection *cli.Connection) (*cli.KVClient, error) {
	connection.Stale = false
	return connection.KV()
}

// slashMatch says which form of a name with a leading slash matches existing keys.
type slashMatch uint8

const (
	// matchUnchecked means that the name has no leading slash, or that the read failed.
	matchUnchecked slashMatch = iota
	// matchLiteral means that keys match the name with its slash.
	matchLiteral
	// matchWithoutSlash means that keys match only the name without its slash.
	matchWithoutSlash
	// matchNone means that no key matches either form.
	matchNone
)

// matchSlash reads a key or a prefix and reports which form of the name the agent used. It does not
// return errors, because a caller who cannot read must still be able to write and delete.
func matchSlash(keys *cli.KVClient, name string, isPrefix bool) slashMatch {
	if !strings.HasPrefix(name, "/") {
		return matchUnchecked
	}
	found, err := readNames(keys, name, isPrefix)
	switch {
	case err != nil:
		return matchUnchecked
	case len(found) == 0:
		return matchNone
	case strings.HasPrefix(found[0], name):
		return matchLiteral
	}
	return matchWithoutSlash
}

// readNames returns the name of the key that a read of name finds. If isPrefix is set, it returns
// the names directly under that prefix.
func readNames(keys *cli.KVClient, name string, isPrefix bool) ([]string, error) {
	if isPrefix {
		return keys.Keys(name, "/")
	}
	pair, err := keys.Get(name)
	if pair == nil {
		return nil, err
	}
	return []string{pair.Key}, nil
}

// hiddenByWrite determines whether writing key, which may have a leading slash, would hide existing
// keys from reads. A read ignores a leading slash only while no key has it. For example, if only
// "app/name" exists, then a read of "/app/" returns it, but no longer does once "/app/db/host" is
// written.
//
// The result is the name whose reads would change, which is key itself or one of its parent
// directories. It is "" if no keys would be hidden.
//
// written is a key that the caller has already written, or "". The directories of that key are not
// listed again, so that an import does not list a directory once for each of its keys.
func hiddenByWrite(keys *cli.KVClient, key, written string) string {
	name, match := key, matchSlash(keys, key, false)
	rest := key
	for match == matchNone {
		rest = rest[:strings.LastIndexByte(rest, '/')]
		name = rest + "/"
		// Stop at the prefix "/", which the commands read as all keys, so that nothing can be
		// hidden from it. Also stop at a directory that already has a key from this caller.
		if name == "/" || strings.HasPrefix(written, name) {
			return ""
		}
		match = matchSlash(keys, name, true)
	}
	if match == matchWithoutSlash {
		return name
	}
	return ""
}

// hiddenWarning returns the warning for a write of key, given the result of [hiddenByWrite].
func hiddenWarning(key, hidden string) string {
	return fmt.Sprintf("Warning: wrote %q with its leading slash, so %q is unchanged and reads of %q no longer return it. Did you mean %q?",
		key, hidden[1:], hidden, key[1:])
}

// slashHint suggests the form of name without its leading slash.
func slashHint(name string) string {
	return fmt.Sprintf("only reads ignore a leading slash; did you mean %q?", name[1:])
}

// checkMissed is called after the agent has accepted a deletion. Reads ignore a leading slash but
// deletions do not, so deleting "/app" succeeds without removing the key "app". checkMissed returns
// an error if that has happened. For a recursive purge, where it may be unable to tell, it prints a
// warning instead.
//
// before is the result that [matchSlash] returned for key before the deletion.
func (r *kvDeleteRunner) checkMissed(streams cli.Streams, keys *cli.KVClient, key string, before slashMatch) error {
	switch {
	case before == matchWithoutSlash && key == "/":
		// The name without the slash would select all keys, so it is not suggested.
		return errors.New("did not delete anything: no key begins with a slash")
	case before == matchWithoutSlash:
		return fmt.Errorf("did not delete %s: %s", key, slashHint(key))
	case before != matchNone || !r.purge || key == "/":
		return nil
	case r.recurse:
		// The agent reports the history of single keys only, so the command cannot tell whether the
		// purge of a prefix missed anything. Print a warning instead of an error.
		fmt.Fprintf(streams.Err, "Warning: did not purge the history under %q, because only reads ignore a leading slash.\n", key[1:])
		return nil
	}
	// The purge has removed all values of the literal name. Any value that the history still shows
	// therefore belongs to the name without the slash. A failed read is ignored, as in matchSlash.
	changes, _ := readHistory(keys, key)
	if slices.ContainsFunc(changes, func(c keyChange) bool { return len(c.Value) > 0 }) {
		return fmt.Errorf("did not purge %s: %s", key, slashHint(key))
	}
	return nil
}
