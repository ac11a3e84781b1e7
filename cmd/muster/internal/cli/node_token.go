package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

const (
	// HostConfigDir is the configuration directory of muster.service.
	HostConfigDir = "/etc/muster.d"
	// NodeTokenFile is where "muster setup join" saves the host's node token, relative to the
	// configuration directory.
	NodeTokenFile = "secrets/node.token"
)

// UseNodeToken makes a command that only reads use this host's node token, if the user has chosen
// neither a token nor an agent. Another agent may belong to another cluster, and must not get the token.
func (c *Connection) UseNodeToken() { c.nodeTokenFile = filepath.Join(HostConfigDir, NodeTokenFile) }

// nodeToken returns the host's node token, or "" if the command must not or cannot use it.
func (c *Connection) nodeToken() string {
	if c.nodeTokenFile == "" || c.flagOrEnv(c.Address, "HTTP_ADDR") != "" {
		return ""
	}
	token, _ := ReadToken(c.nodeTokenFile) // most hosts have no such file, and most users may not read it
	return token
}

// HintTokenless explains an empty result, if the request had no token although the default ACL
// policy is deny. Call it before you print that result, which would otherwise mislead the user.
func (c *Connection) HintTokenless(stderr io.Writer, needs string) {
	if !c.Tokenless() {
		return
	}
	fmt.Fprintf(stderr, "This request had no ACL token, so ACLs may hide results. Pass a token that has %s with -token-file or MUSTER_HTTP_TOKEN_FILE.\n", needs)
	if _, err := os.Stat(c.nodeTokenFile); errors.Is(err, fs.ErrPermission) {
		fmt.Fprintln(stderr, `If this host was set up with "muster setup join", run the command with sudo instead.`)
	}
}
