//go:build !linux

package runcmd

import "context"

func (c *child) run(ctx context.Context) (code int, err error) { return c.runInGroup(ctx) }
