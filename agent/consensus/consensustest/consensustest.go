// Package consensustest opens Raft nodes for the tests of other packages.
package consensustest

import (
	"context"
	"log/slog"

	"github.com/muster-sd/muster/agent/consensus"
)

// Open is like [consensus.Open], with fakes for all dependencies but the state machine and the stream.
func Open(c consensus.Config) (*consensus.Node, error) {
	c.Members, c.Versions, c.Gate, c.DataDir = bystanders{}, bystanders{}, bystanders{}, bystanders{}
	c.Replayed, c.FirstCommand, c.Logger = func() {}, func() []byte { return nil }, slog.New(slog.DiscardHandler)
	return consensus.Open(c)
}

// bystanders is the rest of a server, which knows no names and objects to nothing.
type bystanders struct{}

func (bystanders) ServerName(string) string { return "" }
func (bystanders) MayLead(string) error     { return nil }
func (bystanders) Await(context.Context)    {}
func (bystanders) Outdate() error           { return nil }
