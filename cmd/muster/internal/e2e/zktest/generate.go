package zktest

import (
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const containerSuffix = "-container"

// generator produces random requests for a tree that is small enough for them to collide.
type generator struct {
	*rand.Rand
	root       string
	created    []string
	unreadable bool // whether generated ACLs may deny reading
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// learn updates the generator's list of nodes that probably exist from the reply r. Later requests
// prefer those nodes, so that most of them do not fail merely because their node is missing.
func (g *generator) learn(request Request, r Reply) {
	switch {
	case r.Path != "" && r.Path != g.root && r.Op != Sync:
		g.created = append(g.created[max(0, len(g.created)-11):], r.Path)
	case r.Code == NoNode, r.Code == 0 && r.Op == Delete:
		g.created = slices.DeleteFunc(g.created, func(path string) bool { return path == request.Path })
	}
	for i, result := range r.Results {
		g.learn(request.Ops[i], result)
	}
}

// newPath returns a path below the root. The node names are chosen to expose ordering bugs: one is
// a prefix of the others, which continue with characters that sort before and after "/".
func (g *generator) newPath() string {
	parent := g.root
	if len(g.created) > 0 && !g.oneIn(3) {
		parent = strings.TrimSuffix(pick(g, g.created...), containerSuffix)
	}
	return parent + pick(g, "/a", "/a", "/a-", "/aé")
}

func (g *generator) validPath() string {
	if len(g.created) > 0 && !g.oneIn(5) {
		return pick(g, g.created...)
	}
	return g.newPath()
}

// spoil sometimes replaces a path with an invalid or unusual one.
func (g *generator) spoil(path string) string {
	if !g.oneIn(40) {
		return path
	}
	if g.oneIn(6) {
		return pick(g, "relative", "relative/a")
	}
	return g.newPath() + pick(g, "/", "//a", "/.", "/..", "/./a", "/...", "/.a", " ", "\x00", "\x01", "\x7f", "\u009f", "\ue000", "\ufff0", "😀")
}

func (g *generator) path() string { return g.spoil(g.validPath()) }

// readPath returns a path for a read, which may be the root. Writes must not use the root, because
// a restrictive ACL on the root could make all later requests fail.
func (g *generator) readPath() string {
	if g.oneIn(10) {
		return g.root
	}
	return g.path()
}

func (g *generator) data() []byte {
	if g.oneIn(6) {
		return nil
	}
	return bytes.Repeat([]byte{byte(g.Uint32())}, pick(g, 0, 1, 2, 3, 300))
}

func (g *generator) version() int32 {
	if g.oneIn(3) {
		return pick[int32](g, 0, 0, 0, 1, 1, 2, 3, -2)
	}
	return AnyVersion
}

func digest(user, password string) string {
	sum := sha1.Sum([]byte(user + ":" + password))
	return user + ":" + base64.StdEncoding.EncodeToString(sum[:])
}

func (g *generator) auth() Request {
	return Request{Op: Auth, Scheme: "digest", Data: []byte(pick(g, "u1:secret", "u2:secret", "u1:wrong"))}
}

func (g *generator) acl() []Grant {
	if !g.oneIn(4) {
		return Open()
	}
	if g.oneIn(20) {
		return pick(g, nil, []Grant{})
	}
	var acl []Grant
	if !g.unreadable {
		acl = []Grant{{readPermission, "world", "anyone"}}
	}
	for range 1 + g.IntN(4) {
		id := pick(g, [][2]string{
			{"world", "anyone"}, {"auth", ""}, {"digest", digest("u1", "secret")}, {"digest", digest("u2", "secret")},
			{"ip", "127.0.0.1"}, {"ip", "127.1.2.3/8"}, {"ip", "192.0.2.0/24"},
		}...)
		if g.oneIn(20) {
			id = pick(g, [][2]string{
				{"world", "other"}, {"unknown", "a"}, {"", ""}, {"digest", "u1"}, {"digest", "a:b:c"},
				{"ip", "host"}, {"ip", "127.0.0.1/33"}, {"ip", "127.0.0.256"}, {"auth", "ignored"},
			}...)
		}
		acl = append(acl, Grant{pick(g, allPermissions, g.Int32N(32)), id[0], id[1]})
	}
	return acl
}

// create returns a random create request. The server never deletes the resulting node by itself
// during the run, because containers get no children and TTLs are long.
func (g *generator) create() Request {
	r := Request{Op: pick(g, Create, Create2), Path: g.spoil(g.newPath()), Data: g.data(), ACL: g.acl()}
	switch g.IntN(16) {
	case 0:
		r.Op, r.Mode, r.Path = CreateContainer, Container, g.newPath()+containerSuffix
	case 1:
		r.Op, r.Mode, r.TTL = CreateTTL, pick(g, WithTTL, SequentialWithTTL), time.Hour.Milliseconds()
		if g.oneIn(8) {
			r.TTL = pick[int64](g, 0, -1, 1<<40)
		}
	case 2, 3, 4, 5, 6:
		r.Mode = pick(g, Ephemeral, Sequential, EphemeralSequential)
		if g.oneIn(30) {
			r.Mode = pick(g, -1, WithTTL, 7)
		}
	}
	return r
}

// write returns a request that is allowed both alone and in a multi.
func (g *generator) write() Request {
	switch g.IntN(5) {
	case 0, 1:
		return g.create()
	case 2:
		return Request{Op: Delete, Path: g.path(), Version: g.version()}
	}
	return Request{Op: SetData, Path: g.path(), Data: g.data(), Version: g.version()}
}

func (g *generator) multi() Request {
	r := Request{Op: Multi}
	for range pick(g, 0, 1, 1, 2, 2, 2, 3, 4) {
		switch g.IntN(5) {
		case 0:
			r.Ops = append(r.Ops, Request{Op: Check, Path: g.readPath(), Version: g.version()})
		case 1: // steps that depend on each other
			path := g.newPath()
			steps := []Request{
				{Op: Create, Path: path, ACL: g.acl()},
				NewNode(path+"/a", pick(g, Persistent, Ephemeral), g.data()),
				{Op: SetData, Path: path, Data: g.data()},
				{Op: Delete, Path: path + "/a"},
				{Op: Delete, Path: path, Version: 1},
				NewNode(path, Persistent, g.data()),
			}
			r.Ops = append(r.Ops, steps[:2+g.IntN(5)]...)
		default:
			r.Ops = append(r.Ops, g.write())
		}
	}
	return r
}

func (g *generator) request() Request {
	switch n := g.IntN(100); {
	case n < 36:
		return g.write()
	case n < 48:
		return g.multi()
	case n < 53:
		return Request{Op: SetACL, Path: g.path(), ACL: g.acl(), Version: g.version()}
	case n < 80:
		return Request{Op: pick(g, Exists, GetData, GetChildren, GetChildren2), Path: g.readPath(), Watch: g.oneIn(2)}
	case n < 88:
		return Request{Op: pick(g, GetACL, GetACL, GetEphemerals, CountChildren, Sync, WhoAmI), Path: g.readPath()}
	case n < 92:
		return Request{Op: AddWatch, Path: pick(g, g.root, g.validPath(), g.validPath())}
	case n < 97:
		return Request{Op: pick(g, CheckWatches, RemoveWatches), Path: g.readPath(), Mode: 1 + g.Int32N(3)}
	}
	r := Request{Op: MultiRead}
	for range g.IntN(4) {
		r.Ops = append(r.Ops, Request{Op: pick(g, GetData, GetChildren), Path: g.readPath()})
	}
	return r
}

func (g *generator) setWatches() Request {
	r := Request{Op: SetWatches, Watches: make([][]string, 3)}
	if g.oneIn(2) {
		r = Request{Op: SetWatches2, Watches: make([][]string, 5)}
	}
	for i := range r.Watches {
		for range g.IntN(6) {
			r.Watches[i] = append(r.Watches[i], g.validPath())
		}
	}
	return r
}
