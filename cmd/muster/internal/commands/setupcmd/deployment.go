package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// These constants are values of a member's Status in the agent's member list.
const (
	memberAlive  = 1
	memberFailed = 4
)

// deployment is an opened cluster directory: the output of "tls bootstrap" if that command was
// given the servers' addresses.
type deployment struct {
	*cluster
	dir    string
	agents []string // the names of all agents, sorted
}

// openDeployment reads the cluster directory dir. It returns an error if an agent in names is not
// in the directory.
func openDeployment(dir string, names ...string) (*deployment, error) {
	c, err := readCluster(dir)
	if err != nil {
		return nil, fmt.Errorf(`%s is not the output of "muster tls bootstrap -servers=NAME=ADDRESS": %w`, dir, err)
	}
	found, err := fs.Glob(os.DirFS(dir), "[^.]*/"+mainConfig)
	d := &deployment{cluster: c, dir: dir}
	for _, file := range found {
		if name := path.Dir(file); !strings.Contains(name, ".") {
			d.agents = append(d.agents, name)
		}
	}
	for _, name := range names {
		if !slices.Contains(d.agents, name) {
			return nil, fmt.Errorf("%s has no agent named %q", dir, name)
		}
	}
	return d, err
}

func (d *deployment) path(names ...string) string {
	return filepath.Join(d.dir, filepath.Join(names...))
}

func (d *deployment) isServer(name string) bool { return d.Servers[name].IsValid() }

// servers returns the agents that are servers.
func (d *deployment) servers() []string {
	return slices.DeleteFunc(slices.Clone(d.agents), func(name string) bool { return !d.isServer(name) })
}

func without(names []string, omitted ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(omitted, name) })
}

// units returns the names of the systemd units that run on the named agent's host, separated by
// spaces.
func (d *deployment) units(name string) string {
	if d.isServer(name) {
		return "muster muster-backup.timer"
	}
	return "muster"
}

// connect returns an API client for the first server that knows a leader, and that server's
// address. It skips the server named except.
func (d *deployment) connect(except string) (*api.Client, netip.Addr, error) {
	var failures []error
	for _, address := range d.addresses() {
		if address == d.Servers[except] {
			continue
		}
		server := d.endpoint(d.dir, address)
		client, err := server.client()
		if err != nil {
			return nil, address, err
		}
		leader, err := client.Status().Leader()
		if leader != "" {
			return client, address, nil
		}
		if err == nil {
			err = errors.New("no cluster leader")
		}
		failures = append(failures, fmt.Errorf("%s: %w", server.url, err))
	}
	if failures == nil {
		return nil, netip.Addr{}, fmt.Errorf("%s is the only server", except)
	}
	return nil, netip.Addr{}, fmt.Errorf("no server is ready:\n%w", errors.Join(failures...))
}

// liveMembers reports for each member whether it is alive.
func liveMembers(client *api.Client) (map[string]bool, error) {
	members, err := client.Agent().Members(false)
	if err != nil {
		return nil, fmt.Errorf("cannot list the members: %w", err)
	}
	if len(members) == 0 {
		return nil, fmt.Errorf("cannot list the members: %s must contain a management token", rootToken)
	}
	alive := map[string]bool{}
	for _, m := range members {
		alive[m.Name] = alive[m.Name] || m.Status == memberAlive
	}
	return alive, nil
}

// prepareJoin adds edits to changes that put the current servers into each agent's retry_join. The
// agent named retired is removed from those lists, and its own file is not edited.
func (d *deployment) prepareJoin(changes edits, retired string) error {
	return changes.prepare(d, without(d.agents, retired), mainConfig, func(text []byte) ([]byte, error) { return d.withServers(text, retired) })
}

// rewrite changes a file atomically, and keeps its permissions.
func rewrite(path string, change func([]byte) []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	text, err := readConfig(path)
	if err != nil {
		return err
	}
	mode := info.Mode().Perm()
	if runtime.GOOS == "windows" { // Windows reports every file as public, but these files hold secrets
		mode = 0o600
	}
	if changed := change(text); !slices.Equal(changed, text) {
		return atomicfile.Replace(path, unfinishedFile, changed, mode)
	}
	return nil
}
