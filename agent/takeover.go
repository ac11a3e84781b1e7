package agent

import (
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/datadir"
)

// openDataDir opens the data directory. A client agent also accepts the directory of a Consul
// client, which it then takes over.
func openDataDir(c *config.Config) (*datadir.Dir, error) {
	if c.Server {
		return datadir.Open(c.DataDir)
	}
	return datadir.OpenClient(c.DataDir, c.Encrypt)
}

// claimDataDir completes the takeover of a Consul client's data directory. It must be called after
// all ports are bound, which proves that Consul has stopped. Until then, nothing may write to a
// client agent's data directory.
func claimDataDir(p *process, dir *datadir.Dir) error {
	first, err := dir.Claim()
	if first {
		p.logger.Info("Took over the data directory of a Consul client; Consul can still use it for a rollback", "data_dir", dir.Path())
	}
	return err
}
