package config

import (
	"strings"

	"github.com/muster-sd/muster/internal/text/spelling"
)

// shape is the set of keys that an object may have, by their lower-case names.
type shape struct {
	fields map[string]*field
}

// field is a node in the tree of keys. If the key holds objects, shape lists the keys that those
// objects may have.
type field struct {
	key   *Key
	shape *shape
}

// index gives access to the key table both as a tree of nested objects and by dotted path.
type index struct {
	root  *shape
	paths map[string]*field
}

// table is the index of all configuration keys. It must not be modified.
var table = newIndex(keys)

func newIndex(rows []Key) *index {
	x := &index{root: newShape(), paths: make(map[string]*field, len(rows))}
	for i := range rows {
		f := &field{key: &rows[i]}
		if rows[i].Type == Object || rows[i].Type == Objects || rows[i].Type == ObjectMap {
			f.shape = newShape()
		}
		x.paths[rows[i].Path] = f
	}
	for path, f := range x.paths {
		if f.key.Of != "" {
			f.shape = x.paths[f.key.Of].shape
		}
		parent, name := x.root, path
		if dot := strings.LastIndexByte(path, '.'); dot >= 0 {
			parent, name = x.paths[path[:dot]].shape, path[dot+1:]
		}
		if f.key.Alias {
			f = x.paths[f.key.New]
		}
		parent.fields[name] = f
	}
	return x
}

func newShape() *shape { return &shape{fields: map[string]*field{}} }

// name returns the canonical name of a key in s, ignoring case and resolving aliases. An unknown
// key is returned in lower case.
func (s *shape) name(key string) string {
	key = strings.ToLower(key)
	if f, ok := s.fields[key]; ok {
		return f.key.Path[strings.LastIndexByte(f.key.Path, '.')+1:]
	}
	return key
}

// nearest returns the path of the known key that is most similar to the unknown key name, or "" if
// none is close. Keys in s are preferred over keys elsewhere.
func (x *index) nearest(s *shape, name string) string {
	name = squash(name)
	best, distance := "", len(name)/3+1
	consider := func(path, candidate string, handicap int) {
		d := editDistance(name, squash(candidate)) + handicap
		if d < distance || (d == distance && best != "" && path < best) {
			best, distance = path, d
		}
	}
	for candidate, f := range s.fields {
		if f.key.Support != Removed && !f.key.Alias {
			consider(f.key.Path, candidate, 0)
		}
	}
	if best != "" {
		return best
	}
	for path, f := range x.paths {
		if f.key.Support != Removed && !f.key.Alias {
			consider(path, path[strings.LastIndexByte(path, '.')+1:], 1)
		}
	}
	return best
}

// squash lowercases name and removes its separators, so that different spellings of a key compare
// equal.
func squash(name string) string {
	return strings.ToLower(strings.NewReplacer("_", "", "-", "", ".", "").Replace(name))
}

// editDistance is [spelling.Distance], but returns a large distance without computing it if a string
// is much longer than any key.
func editDistance(a, b string) int {
	const longest = 64
	if len(a) > longest || len(b) > longest {
		return longest
	}
	return spelling.Distance(a, b)
}
