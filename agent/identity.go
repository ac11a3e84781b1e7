package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/cluster/self"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/catalog"
)

// identity holds what identifies this agent: its node, its data directory and its credentials.
type identity struct {
	id     string
	dir    *datadir.Dir // nil if the agent has no data directory
	self   atomic.Pointer[catalog.Node]
	access *accessControl
	certs  *certs.Store
}

func openIdentity(p *process, late *lateComponents) (n *identity, err error) {
	n = new(identity)
	if err = n.openDir(p); err != nil {
		return nil, err
	}
	n.access, err = openAccess(p, n.dir, func() { late.local.TokensChanged() })
	if err != nil {
		return nil, err
	}
	n.certs, err = certs.Open(p.config.TLS, p.componentLogger("tls"))
	return n, err
}

// openDir locks the data directory, if there is one, and determines the node ID.
func (n *identity) openDir(p *process) error {
	c := p.config
	id := c.NodeID
	newID := func() (string, error) { return datadir.NewNodeID(c.HostNodeID, p.logger) }
	if c.DataDir != "" {
		dir, err := openDataDir(c)
		if user := os.Geteuid(); errors.Is(err, fs.ErrPermission) && user > 0 { // on Windows, Geteuid returns -1
			err = fmt.Errorf("%w; the agent runs as user %d, so the directory must exist, and that user must be able to write to it and its files", err, user)
		}
		if place := c.Place("data_dir"); err != nil && place != "" {
			return fmt.Errorf("%s: data_dir = %q: %w", place, c.DataDir, err)
		} else if err != nil {
			return err
		}
		p.cleanups.push("data directory", dir.Close)
		if !c.Server && dir.HasServer() {
			p.logger.Warn(datadir.PhraseServersData, "data_dir", c.DataDir,
				"detail", "this client agent ignores the server state in its data directory; set server = true to use it")
		}
		if !c.Server && dir.Recovering() {
			p.logger.Warn("this client agent ignores the snapshot in its data directory", "data_dir", c.DataDir, "file", datadir.RecoveryFile,
				"detail", "delete the file, which contains all tokens and would make a server here lead a cluster of its own")
		}
		if c.Server && !c.Dev && !dir.Recovering() {
			if dir.LostServer() {
				p.logger.Warn(datadir.PhraseServersLost, "data_dir", c.DataDir,
					"detail", "the raft directory is missing, so this server starts without data; if the directory was moved or is not mounted, stop the server and restore it, unless it is an old copy or was moved away to reset the server")
			}
			if err := dir.CheckSeen(time.Now(), c.ServerRejoinAgeMax); err != nil {
				return err
			}
		}
		if id, err = dir.NodeID(c.NodeID, newID); err != nil {
			return err
		}
		n.dir = dir
	} else if id == "" {
		var err error
		if id, err = newID(); err != nil {
			return err
		}
	}
	n.id = id
	node := self.Node(c, id)
	n.self.Store(&node)
	return nil
}
