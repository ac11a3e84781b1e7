package consensus

import (
	"context"
	"log/slog"
)

// Complete adds fakes for all dependencies but the state machine and the stream.
func Complete(c Config) Config {
	c.Members, c.Versions, c.Gate, c.DataDir = bystanders{}, bystanders{}, bystanders{}, bystanders{}
	c.Replayed, c.FirstCommand, c.Logger = func() {}, func() []byte { return nil }, slog.New(slog.DiscardHandler)
	return c
}

// bystanders is the rest of a server, which knows no names and objects to nothing.
type bystanders struct{}

func (bystanders) ServerName(string) string { return "" }
func (bystanders) MayLead(string) error     { return nil }
func (bystanders) Await(context.Context)    {}
func (bystanders) Outdate() error           { return nil }

// These types implement one dependency each.
type (
	serverNames map[string]string
	awaiting    func(context.Context)
	outdating   func() error
)

func (n serverNames) ServerName(id string) string { return n[id] }
func (f awaiting) Await(ctx context.Context)      { f(ctx) }
func (f outdating) Outdate() error                { return f() }
