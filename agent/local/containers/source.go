// Package containers registers the Docker containers that have the label muster.service.
package containers

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
)

// Registry is the part of [local.Registry] that holds the instances of containers.
type Registry interface {
	SetContainer(local.Container) error
	RemoveContainer(serviceID string) error
	ContainerStatus(checkID string) health.Status
	CheckState(id string) (local.CheckState, bool)
}

// System is the host on which the agent runs.
type System interface {
	// Connect returns a client for the Docker engine. It is called again after each failure.
	Connect(context.Context) (Engine, error)
	// Addresses returns the IPv4 addresses of the agent's interfaces.
	Addresses() ([]netip.Addr, error)
}

// Config configures a [Source]. All fields are required.
type Config struct {
	System System
	// Node is the agent's advertised address.
	Node     netip.Addr
	Registry Registry
	Logger   *slog.Logger
}

// Source watches a Docker engine, and keeps one instance in the registry for each labelled
// container.
type Source struct {
	tracker *tracker
	started func() // unblocks [Start]
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Start returns a Source that watches Docker until [Source.Close] is called. Start blocks until the
// existing containers are registered, the connection to Docker has failed, or startWait has passed.
func Start(c Config) *Source {
	ctx, cancel := context.WithCancel(context.Background())
	waiting, started := context.WithTimeout(ctx, startWait)
	s := &Source{tracker: newTracker(c), started: started, cancel: cancel}
	s.running.Go(func() { s.run(ctx) })
	<-waiting.Done()
	return s
}

// Close stops the source, and waits for its requests to Docker to end. The instances stay
// registered. The error is always nil.
func (s *Source) Close() error {
	s.cancel()
	s.running.Wait()
	return nil
}

// Problems returns the current problems with Docker and with containers. It never waits for Docker.
func (s *Source) Problems() []Problem { return s.tracker.problems.list() }

func (s *Source) run(ctx context.Context) {
	for {
		session := &session{tracker: s.tracker, settled: s.started, results: make(chan func())}
		err := session.run(ctx)
		if ctx.Err() != nil {
			return
		}
		s.tracker.disconnected()
		if session.wasSteady() {
			continue
		}
		s.tracker.problems.set(aboutEngine, Problem{Engine: true, Text: err.Error()})
		s.tracker.reviewUnconfirmed()
		s.started()
		backoff.Sleep(ctx, reconnectDelay)
	}
}
