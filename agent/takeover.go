package agent

import (
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/datadir"
)

// openDataDir opens the data directory, which for a client agent may be a Consul client's.
func openDataDir(c *config.Config) (*datadir.Dir, error) {
	if c.Server {
		return datadir.Open(c.DataDir)
	}
	return datadir.OpenClient(c.DataDir, c.Encrypt)
}

// claimDataDir runs once all ports are bound, which shows that Consul has stopped. No earlier
// step may write to a client agent's data directory.
func claimDataDir(p *process, dir *datadir.Dir) error {
	first, err := dir.Claim()
	if first {
		p.logger.Info("Took over the data directory of a Consul client; Consul can still use it for a rollback", "data_dir", dir.Path())
	}
	return err
}
