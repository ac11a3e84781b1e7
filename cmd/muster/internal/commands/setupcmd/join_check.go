package setupcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// refusal returns the reason why the host with the configuration directory dir must not join with a
// secret, or nil.
func (r *setupJoinRunner) refusal(dir string, s *joinSecret) error {
	if exists(filepath.Join(dir, agentHistory)) && exists(filepath.Join(dir, "tls.hcl")) {
		return cli.WithAdvice(fmt.Errorf(`%s has the files of "muster setup host", which would override the secret`, dir),
			"To set up this host with a secret instead, first remove tls.hcl and acl.hcl there.\n")
	}
	if r.keepData {
		return nil
	}
	data := filepath.Join(r.root, dataDir)
	state, err := datadir.Inspect(data)
	if err != nil || !state.Used {
		return err
	}
	installed, err := readJoined(dir)
	if err != nil {
		return err
	}
	var reason string
	switch {
	case installed != nil && !strings.EqualFold(installed.NodeName, r.node):
		reason = fmt.Sprintf("belongs to the node %q, not to %q", installed.NodeName, r.node)
	case state.Server && !s.isServer():
		reason = "contains the Raft state of a server, but the secret is that of client agents"
	case installed != nil && !strings.EqualFold(installed.Datacenter, s.Datacenter):
		reason = fmt.Sprintf("belongs to the datacenter %q, not to %q", installed.Datacenter, s.Datacenter)
	case installed != nil && installed.sharesCredential(s):
	case slices.ContainsFunc(state.GossipKeys, func(key []byte) bool { return bytes.Equal(key, s.gossipKey()) }):
	case installed != nil || state.Server || len(state.GossipKeys) > 0:
		reason = "contains the state of an agent that had none of this secret's credentials"
	}
	if reason == "" {
		return nil
	}
	return cli.WithAdvice(errors.New(data+" "+reason), fmt.Sprintf(
		"If the data belongs to this node and cluster, pass -keep-data.\nIf this host is a clone, or no cluster needs its data, run \"systemctl stop muster\", move %s away, and try again.\n", data))
}

// joined is what an earlier "setup join" has installed.
type joined struct {
	joinSettings
	trusted bundle
}

// readJoined returns nil if the configuration directory has no join settings.
func readJoined(dir string) (*joined, error) {
	path := filepath.Join(dir, joinConfig)
	text, err := readOptional(path)
	if err != nil || len(text) == 0 {
		return nil, err
	}
	j := &joined{}
	if err := json.Unmarshal(text, &j.joinSettings); err != nil {
		return nil, fmt.Errorf("cannot compare %s with the secret; pass -keep-data to replace the file anyway: %w", path, err)
	}
	trusted, err := readOptional(filepath.Join(dir, trustedFile))
	j.trusted = parseBundle(trusted)
	return j, err
}

// sharesCredential reports whether a secret has the installed gossip key, join token or certificate.
// Operators replace those one at a time, so any of them shows that the cluster is the same.
func (j *joined) sharesCredential(s *joinSecret) bool {
	sameToken := acl.NodeToken(acl.Secret(s.Token), j.NodeName).Equal(acl.Secret(j.ACL.Tokens["agent"]))
	return sameToken || j.Encrypt == s.GossipKey || slices.ContainsFunc(j.trusted, s.certificates().has)
}
