package importer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/muster-sd/muster/kv/imports"
	"github.com/muster-sd/muster/kv/znode"
)

// zooKeeperSource reads ZooKeeper over one connection. It never reconnects, because the address
// might then lead to another ensemble.
type zooKeeperSource struct {
	address, root string
	socket        *zooKeeperSocket
	client        *zk.Conn
	// ephemerals is the number of ephemeral znodes that the last scan found, and ephemeral is the
	// path of one of them.
	ephemerals int
	ephemeral  string
}

func openZooKeeper(c *sourceConfig) (source, error) {
	socket, err := dialZooKeeper(c)
	if err != nil {
		return nil, sourceError(fmt.Sprintf("cannot connect to ZooKeeper at %s: %v", c.address, err))
	}
	dialed := false
	client, _, err := zk.Connect([]string{socket.RemoteAddr().String()}, sourceTimeout, zk.WithLogger(log.New(io.Discard, "", 0)),
		zk.WithDialer(func(string, string, time.Duration) (net.Conn, error) {
			if dialed {
				return nil, net.ErrClosed
			}
			dialed = true
			return socket, nil
		}))
	if err != nil {
		socket.Close()
		return nil, err
	}
	s := &zooKeeperSource{address: c.address, root: cmp.Or(c.root, "/"), socket: socket, client: client}
	for _, credential := range c.credentials {
		if err := client.AddAuth(znode.SchemeDigest, []byte(credential)); err != nil {
			defer s.close()
			return nil, s.failed("authenticate", err)
		}
	}
	return s, nil
}

func (s *zooKeeperSource) close() {
	s.client.Close()
	s.socket.Close()
}

func (s *zooKeeperSource) omissions() string {
	return fmt.Sprintf("Skipped /zookeeper and %d ephemeral znodes. Container and TTL znodes become persistent.", s.ephemerals)
}

func (s *zooKeeperSource) failed(action string, err error) error {
	if errors.Is(err, zk.ErrNoAuth) {
		err = errors.New("permission denied; add a digest identity that may read it, or the superuser, to -from-auth-file, or log in with -from-sasl-file")
	} else if strings.HasSuffix(err.Error(), "-124") { // the client library has no name for this error code
		err = errors.New("the server requires SASL authentication; use -from-sasl-file")
	} else if cause := s.socket.failure.Load(); cause != nil && !errors.Is(err, zk.ErrAuthFailed) {
		err = fmt.Errorf("the connection failed: %w", *cause)
		if !s.socket.connected.Load() {
			err = fmt.Errorf("%w; -from must name the client port of ZooKeeper (usually 2181)", err)
		}
	}
	return sourceError(fmt.Sprintf("cannot %s in ZooKeeper at %s: %v", action, s.address, err))
}

// state returns the server's current zxid. It first calls Sync, so that the server catches up with
// its leader.
func (s *zooKeeperSource) state() (imports.State, error) {
	if _, err := s.client.Sync("/"); err != nil {
		return imports.State{}, s.failed("read the zxid", err)
	}
	return imports.State{Position: s.socket.zxid.Load()}, nil
}

func (s *zooKeeperSource) scan(visit func(record) error) error {
	if _, err := s.state(); err != nil {
		return err
	}
	s.ephemerals = 0
	for pending := []string{s.root}; len(pending) > 0; {
		rest := max(0, len(pending)-concurrentReads)
		nodes, err := fetchAll(pending[rest:], s.fetch)
		if err != nil {
			return err
		}
		pending = pending[:rest]
		for _, n := range nodes {
			switch {
			case n == nil:
			case n.Stat.EphemeralOwner != 0:
				s.ephemerals, s.ephemeral = s.ephemerals+1, n.Path
			default:
				pending = append(pending, n.children...)
				if err := n.visit(visit); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// sourceNode is a znode with the paths of its children.
type sourceNode struct {
	znode.ImportedNode
	children []string
}

func (n *sourceNode) visit(visit func(record) error) error {
	if n.Size() > imports.MaxBatchBytes {
		return fmt.Errorf("cannot import znode %.256q: it has %d bytes, and the limit is %d", n.Path, n.Size(), imports.MaxBatchBytes)
	}
	if err := n.Validate(); err != nil {
		return err
	}
	return visit(record{n.Item(), n.Size() + len(n.ACL)*grantWeight, func(b *batch) { b.Nodes = append(b.Nodes, n.ImportedNode) }})
}

// fetch reads a znode. It returns nil if the znode was deleted after its parent was listed.
func (s *zooKeeperSource) fetch(path string) (*sourceNode, error) {
	n, err := s.read(path)
	if errors.Is(err, zk.ErrNoAuth) { // ephemeral znodes are skipped, so they may be unreadable
		if found, stat, existsErr := s.client.Exists(path); existsErr == nil && found && stat.EphemeralOwner != 0 {
			return &sourceNode{Path: path, Stat: znode.Stat(*stat)}, nil
		}
	}
	switch {
	case errors.Is(err, zk.ErrNoNode):
		return nil, nil
	case err != nil:
		return nil, s.failed(fmt.Sprintf("read znode %.256q", path), err)
	}
	return n, nil
}

func (s *zooKeeperSource) read(path string) (*sourceNode, error) {
	data, stat, err := s.client.Get(path)
	if err != nil {
		return nil, err
	}
	n := &sourceNode{Path: path, Data: data, Stat: znode.Stat(*stat)}
	acl, _, aclErr := s.client.GetACL(path)
	for _, a := range acl {
		n.ACL = append(n.ACL, znode.Grant{Perms: znode.Perm(a.Perms), Scheme: a.Scheme, ID: a.ID})
	}
	var names []string
	if stat.NumChildren > 0 {
		names, _, err = s.client.Children(path)
	}
	for _, name := range names {
		if child := strings.TrimSuffix(path, "/") + "/" + name; znode.Importable(child) {
			n.children = append(n.children, child)
		}
	}
	return n, cmp.Or(aclErr, err)
}
