//go:build !linux

package runcmd

import "context"

func (c *child) run(ctx context.Context) (code int, err error) { return c.runInGroup(ctx) }

// runGuarded is the same as run, because only Linux has a guard process. On Windows, the
// program's job object ends the program if this process is killed.
func (c *child) runGuarded(ctx context.Context) (code int, err error) { return c.run(ctx) }
