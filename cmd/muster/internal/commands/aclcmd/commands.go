// Package aclcmd implements the ACL commands: acl, login and logout.
package aclcmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{aclCommand(), loginCommand(), logoutCommand()}
}
