package api

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/kv/znode"
)

// znodeStat is the JSON form of a znode's metadata. It shows EphemeralOwner as a hexadecimal
// session ID, as the list of sessions does.
type znodeStat struct {
	znode.Stat
	EphemeralOwner string
}

func newZnodeStat(s znode.Stat) znodeStat {
	return znodeStat{s, formatZooKeeperSession(s.EphemeralOwner)}
}

// formatZooKeeperSession formats a session ID as ZooKeeper clients log it.
func formatZooKeeperSession(id int64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%#x", uint64(id))
}

// znodeGrant is an ACL entry. Perms holds the letters that zkCli.sh uses.
type znodeGrant struct{ Scheme, ID, Perms string }

func newZnodeGrant(g znode.Grant) znodeGrant {
	out := znodeGrant{Scheme: g.Scheme, ID: g.ID}
	for i, perm := range []znode.Perm{znode.PermCreate, znode.PermDelete, znode.PermRead, znode.PermWrite, znode.PermAdmin} {
		if g.Perms&perm != 0 {
			out.Perms += "cdrwa"[i : i+1]
		}
	}
	return out
}

func listZnodeChildren(c *call) (any, error) {
	limit, err := c.pageLimit()
	if err != nil {
		return nil, err
	}
	type child struct {
		Name, Path, Kind string
		Stat             znodeStat
	}
	q := &znode.Children{Parent: znode.Get{Path: cmp.Or(c.value("path"), "/")}, After: c.value("after"), Limit: limit}
	return serveQuery(c, q, func(page *znode.ChildPage) any {
		children := make([]child, len(page.Children))
		for i, n := range page.Children {
			children[i] = child{n.Name, n.Path, n.Kind, newZnodeStat(n.Stat)}
		}
		return struct {
			Children []child
			Next     string
		}{children, url.QueryEscape(page.Next)}
	})
}

// znodeDetail is the response for a single znode.
type znodeDetail struct {
	Path, Kind string
	Data       []byte
	TTL        int64 `json:",omitempty"`
	ACL        []znodeGrant
	Stat       znodeStat
}

func readZnode(c *call) (any, error) {
	if c.value("path") == "" {
		return nil, badRequest("Missing parameter: path")
	}
	return serveQuery(c, &znode.Get{Path: c.value("path")}, func(n *znode.Node) any {
		if c.has("raw") {
			return c.rawValue(n.Data)
		}
		grants := make([]znodeGrant, len(n.ACL))
		for i, g := range n.ACL {
			grants[i] = newZnodeGrant(g)
		}
		return znodeDetail{n.Path, n.Kind(), n.Data, n.TTL, grants, newZnodeStat(n.Stat())}
	})
}

func listZooKeeperSessions(c *call) (any, error) {
	after, limit, err := c.idPage()
	if err != nil {
		return nil, err
	}
	type session struct {
		ID, Client, Server string
		Timeout            int64
		Created            time.Time
		Ephemerals         int
	}
	return serveQuery(c, &znode.Sessions{After: after, Limit: limit}, func(page *znode.SessionPage) any {
		sessions := make([]session, len(page.Sessions))
		for i, s := range page.Sessions {
			sessions[i] = session{formatZooKeeperSession(s.ID), s.Client, s.Server, s.Timeout, time.UnixMilli(s.Created).UTC(), s.Ephemerals}
		}
		return struct {
			Sessions []session
			Next     string
		}{sessions, formatZooKeeperSession(page.Next)}
	})
}

func endZooKeeperSession(c *call) (any, error) {
	id, err := strconv.ParseInt(strings.TrimPrefix(c.rest, "0x"), 16, 64)
	if err != nil {
		return nil, badRequest("Invalid session ID %.32q: it must be hexadecimal, as in 0x2a", c.rest)
	}
	result, err := c.apply(c.datacenter(), &znode.End{ID: id})
	return result.OK, err
}

func zooKeeperStatus(c *call) (any, error) {
	return serveQuery(c, &znode.StatusQuery{}, func(s *znode.Status) any {
		return struct {
			InUse bool
			*znode.Status
		}{s.Zxid != 0, s}
	})
}
