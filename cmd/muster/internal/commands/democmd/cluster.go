package democmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/muster-sd/muster/internal/backoff"
)

// cluster starts and stops the demo's agents and sample service instances.
type cluster struct {
	dir     string
	control *part

	mu    sync.Mutex
	parts map[string]*part // agents and instances by name; nil after close
}

// open starts the agents and the sample instances, waits until the cluster is ready, and then opens
// the control port.
func (c *cluster) open(ctx context.Context) (err error) {
	if _, err = c.startMissing(); err != nil {
		return err
	}
	if err = c.awaitReady(ctx); err != nil {
		return err
	}
	routes := http.NewServeMux()
	routes.Handle("PUT /kill", action(c.kill))
	routes.Handle("PUT /repair", action(c.repair))
	c.control, err = serve(controlPort, routes)
	return err
}

// close stops the control port, the agents and the sample instances.
func (c *cluster) close() {
	if c.control != nil {
		c.control.stop()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.parts {
		p.stop()
	}
	c.parts = nil
}

// startMissing starts the agents and sample instances that are not running, and returns their
// names.
func (c *cluster) startMissing() (started []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.parts == nil {
		return nil, errors.New("the demo is stopping")
	}
	ensure := func(name string, start func() (*part, error)) {
		if p := c.parts[name]; p != nil && p.alive() {
			return
		}
		p, failed := start()
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("cannot start %s: %w", name, failed))
			return
		}
		c.parts[name], started = p, append(started, name)
	}
	for _, i := range instances {
		ensure(i.id, i.start)
	}
	for _, n := range nodes {
		ensure(n.name, func() (*part, error) { return n.start(c.dir) })
	}
	return started, err
}

func (c *cluster) part(name string) *part {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.parts[name]
}

// await calls test repeatedly until it succeeds. It returns an error if an agent exits, or after
// startTimeout.
func (c *cluster) await(ctx context.Context, test func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		for _, n := range nodes {
			if p := c.part(n.name); p == nil || !p.alive() {
				return fmt.Errorf("the agent %s exited; its log ends with:\n%s", n.name, n.lastLines(c.dir))
			}
		}
		err := test(ctx)
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return fmt.Errorf("the cluster is not ready after %s: %w", startTimeout, err)
		}
	}
}

// awaitReady waits for the agents, sets the traffic policy, and waits for the services.
func (c *cluster) awaitReady(ctx context.Context) error {
	return c.await(ctx, func(ctx context.Context) error {
		if err := agentsRespond(ctx); err != nil {
			return err
		}
		if err := allHealthy(ctx); err != nil {
			return err
		}
		if _, err := call(ctx, http.MethodPut, entry.http, "/v1/traffic/web", canaryPolicy); err != nil {
			return err
		}
		return webResolves(ctx)
	})
}

// action handles a request to the demo's control port. It returns a message for the user.
type action func(*http.Request) (string, error)

func (a action) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, err := a(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	fmt.Fprintln(w, text)
}

func (c *cluster) kill(r *http.Request) (text string, err error) {
	name, role := r.FormValue("name"), ""
	if name == "leader" {
		if name, err = c.leader(r.Context()); err != nil {
			return "", err
		}
		role = "the leader, "
	}
	switch p := c.part(name); {
	case p == nil:
		return "", fmt.Errorf("the demo has no instance or agent %q; use one of: %s", name, strings.Join(names(), ", "))
	case !p.alive():
		return name + " has already stopped.", nil
	default:
		p.stop()
		return "Killed " + role + name + ".", nil
	}
}

// leader returns the name of the server that considers itself the leader.
func (c *cluster) leader(ctx context.Context) (string, error) {
	for _, s := range servers {
		ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
		var leader string
		err := get(ctx, s.http, "/v1/status/leader", &leader)
		cancel()
		if err == nil && leader == address(s.rpc) {
			return s.name, nil
		}
	}
	return "", errors.New(`the cluster has no leader; wait for the election, or run "muster demo repair" if two servers have stopped`)
}

func (c *cluster) repair(r *http.Request) (string, error) {
	started, err := c.startMissing()
	if err != nil {
		return "", err
	}
	if len(started) == 0 {
		return "Everything is running.", nil
	}
	return "Restarted " + strings.Join(started, ", ") + ".", c.await(r.Context(), agentsRespond)
}

// names returns the names that "muster demo kill" accepts.
func names() []string {
	all := []string{"leader"}
	for _, n := range nodes {
		all = append(all, n.name)
	}
	for _, i := range instances {
		all = append(all, i.id)
	}
	return all
}
