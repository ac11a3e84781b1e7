package migratecmd

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health/migration"
)

const kindKey = "key"

// entry is an element of a KV response.
type entry struct {
	Key, Session                  string
	Value                         []byte
	Flags, LockIndex, ModifyIndex uint64

	invalidName bool // the real name is not valid UTF-8, so Key differs from it
}

func (e *entry) sameValue(o *entry) bool { return e.Flags == o.Flags && bytes.Equal(e.Value, o.Value) }

// readKeys reads all keys in one request, because Consul redirects reads of names such as "a//b".
func (s *side) readKeys(ctx context.Context) (err error) {
	s.keys = nil
	s.indexes[routeKeys], err = s.client.get(ctx, "kv/?recurse", &s.keys)
	if err != nil || !s.client.isConsul {
		return err
	}
	// JSON replaces invalid UTF-8 with U+FFFD, but a key may also really contain that character. To
	// tell the two cases apart, look the key up by the listed name.
	for i := range s.keys {
		if e := &s.keys[i]; strings.ContainsRune(e.Key, utf8.RuneError) {
			var found []entry
			if _, err := s.client.get(ctx, "kv/"+cli.EscapePath(e.Key), &found); err != nil {
				return err
			}
			e.invalidName = len(found) == 0
		}
	}
	return nil
}

// pairKeys calls f once for each key that is in source or target. It passes nil for the list that
// lacks the key.
func pairKeys(source, target []entry, f func(name string, from, to *entry)) {
	unpaired := make(map[string]*entry, len(target))
	for i := range target {
		unpaired[target[i].Key] = &target[i]
	}
	for i := range source {
		name := source[i].Key
		f(name, &source[i], unpaired[name])
		delete(unpaired, name)
	}
	for i := range target {
		if to := unpaired[target[i].Key]; to != nil {
			f(to.Key, nil, to)
		}
	}
}

func (p *pass) compareKeys() {
	pairKeys(p.source.keys, p.target.keys, func(name string, from, to *entry) {
		switch owned, limit := p.status.Covering(name), p.target.MaxValueSize; {
		case owned != nil:
			if from != nil && from.ModifyIndex > owned.Index {
				p.report(conflict, kindKey, name, "written in Consul after the handover")
			}
		case from == nil:
			p.report(remove, kindKey, name, "")
			p.edits = append(p.edits, func(b *migration.Import) { b.DeleteKeys = append(b.DeleteKeys, name) })
		case from.invalidName:
			p.reject(kindKey, name, "its name is not valid UTF-8, so Consul cannot list it")
		case to != nil && from.sameValue(to) && from.LockIndex == to.LockIndex:
		case int64(len(from.Value)) > limit:
			p.reject(kindKey, name, fmt.Sprintf("its value has %d bytes, but Muster's limits.kv_max_value_size is %d", len(from.Value), limit))
		default:
			p.report(createOrUpdate(to != nil), kindKey, name, "")
			p.edits = append(p.edits, func(b *migration.Import) {
				b.Keys = append(b.Keys, migration.Key{Key: name, Value: from.Value, Flags: from.Flags, LockIndex: from.LockIndex})
			})
		}
	})
}

// warnKeysOnlyInMuster warns about the handed-over keys that Consul lacks. An application that has
// not moved may have deleted them there. They are no conflict, because an application that has moved
// may just as well have created them, and the status does not record which keys were handed over.
func (p *pass) warnKeysOnlyInMuster() {
	var lines []line
	pairKeys(p.source.keys, p.target.keys, func(name string, from, _ *entry) {
		if from == nil && p.status.Covering(name) != nil {
			lines = append(lines, line{kind: kindKey, name: name})
		}
	})
	if len(lines) > 0 {
		p.warn("since their handover, these keys were either created in Muster or deleted in Consul; Muster keeps them:%s", formatSubjects(lines))
	}
}

// locks returns a conflict for each key below prefix that a session has locked in this cluster.
func (s *side) locks(prefix string) (locked []line) {
	for _, e := range s.keys {
		if e.Session != "" && strings.HasPrefix(e.Key, prefix) {
			locked = append(locked, line{conflict, kindKey, e.Key, "locked in " + s.client.String()})
		}
	}
	return locked
}
