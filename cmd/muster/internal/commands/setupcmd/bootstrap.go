package setupcmd

import (
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
)

func tlsBootstrapCommand() *cli.Command {
	return &cli.Command{
		Name:      "bootstrap",
		Summary:   "Generate the CA, certificates and keys for a cluster",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `Creates a configuration directory DIR/NAME for each agent. With that configuration, an
agent encrypts gossip, and requires mTLS between agents and for HTTPS on port 8501. DIR
also contains a CLI certificate and the CA key, which agents do not need. To add agents,
run the command again with their names. In the directories of existing agents, a later
run changes only the retry_join setting.

With -acl, ACLs are enabled with a default policy of deny, and each agent gets an agent
token that a new cluster creates automatically.

If the servers are given as NAME=ADDRESS, each directory is a complete configuration,
with the agent's role, its bind address and the addresses to join, and servers accept
HTTPS from other hosts. Install it with "muster setup host", start the servers, and run
"muster setup acl DIR". Later runs for the same DIR remember the servers and the other
flags, so you need not repeat them.

If the servers are given without addresses, each agent's directory contains only the
security settings. Load the directory with the agent's -config-dir, and create the
management token with "muster acl bootstrap DIR/root.token".

Each certificate is valid for NAME, ADDRESS, localhost and 127.0.0.1. If clients use
other addresses, add them with -additional-ipaddress.`,
		Examples: []cli.Example{
			{Description: "Three servers and a client agent", Line: "muster tls bootstrap -acl -servers=a=10.0.0.1,b=10.0.0.2,c=10.0.0.3 -clients=web-1 cluster"},
			{Description: "Only the security settings, with an IP address in the certificate", Line: "muster tls bootstrap -servers=a -additional-ipaddress=a=10.0.0.1 cluster"},
			{Description: "Start an agent with those settings", Line: "muster agent -config-dir=cluster/a -server -bootstrap-expect=3 -data-dir=data"},
		},
		New: func() cli.Runner { return &tlsBootstrapRunner{} },
	}
}

type tlsBootstrapRunner struct {
	servers, clients   string
	addresses          cli.ListFlag
	datacenter, domain string
	acl, audit, ui     bool
	flags              *flag.FlagSet

	bind    map[string]netip.Addr // the addresses in -servers and -clients, by name
	cluster *cluster              // nil if the servers have no addresses
}

func (r *tlsBootstrapRunner) Define(flags *flag.FlagSet) {
	r.flags = flags
	flags.StringVar(&r.servers, "servers", "", "Comma-separated server `names`, each as NAME or NAME=ADDRESS.")
	flags.StringVar(&r.clients, "clients", "", "Comma-separated client agent `names`, each as NAME or NAME=ADDRESS.")
	flags.Var(&r.addresses, "additional-ipaddress", "An additional IP address of an agent, as `NAME=ADDRESS`. May be repeated.")
	flags.BoolVar(&r.acl, "acl", false, "Enable ACLs and generate a token for each agent.")
	flags.BoolVar(&r.audit, "audit", false, "Enable the audit log on all agents, in /var/log/muster. Requires server addresses.")
	flags.BoolVar(&r.ui, "ui", false, "Enable the Web UI on the servers. Requires server addresses.")
	flags.StringVar(&r.datacenter, "dc", "dc1", "The name of the `datacenter`.")
	flags.StringVar(&r.domain, "domain", issue.DefaultDomain, "The DNS `domain` of the cluster.")
}

// newAgent is an agent that has no directory yet.
type newAgent struct {
	name   string
	server bool
	pair   issue.Pair
}

func (r *tlsBootstrapRunner) Run(streams cli.Streams, args []string) error {
	dir := args[0]
	r.domain = strings.TrimSuffix(r.domain, ".")
	if err := r.resume(dir); err != nil {
		return err
	}
	requests, err := r.requests()
	if err != nil {
		return err
	}
	if err := r.addServers(requests); err != nil {
		return err
	}
	files := keyfiles.ForCA(r.domain).In(dir)
	ca, err := files.CA()
	isNew := errors.Is(err, fs.ErrNotExist)
	if isNew {
		// Create a new CA. If only one of the old CA's two files is missing, the other file is
		// still safe, because saving the new CA below fails instead of overwriting it.
		ca, err = issue.NewAuthority(issue.AuthorityOptions{Domain: r.domain})
	}
	if err != nil {
		return err
	}
	// Issue all certificates first, so that an invalid name leaves no files behind.
	agents, err := newAgents(streams, dir, ca, requests)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if isNew {
		if err := keyfiles.SavePair(streams, files, ca.Pair); err != nil {
			return err
		}
	}
	if err := r.createCLICertificate(streams, dir, ca); err != nil {
		return err
	}
	if err := r.saveAll(streams, dir, agents, ca, isNew); err != nil {
		return err
	}
	if isNew || r.cluster == nil {
		err = unmarkSecrets(dir)
	}
	return errors.Join(err, recordRevision(dir))
}

// newAgents issues certificates for the agents that have no directory yet.
func newAgents(streams cli.Streams, dir string, ca *issue.Authority, requests map[string]issue.Request) ([]newAgent, error) {
	var agents []newAgent
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			fmt.Fprintf(streams.Err, "%s already exists and was not changed.\n", filepath.Join(dir, name))
			continue
		}
		pair, err := ca.Issue(requests[name])
		if err != nil {
			return nil, fmt.Errorf("the agent %q: %w", name, err)
		}
		agents = append(agents, newAgent{name, requests[name].Role == issue.Server, pair})
	}
	if len(agents) > 0 {
		keyfiles.WarnIfShortened(streams, ca, keyfiles.DefaultDays)
	}
	return agents, nil
}

// saveAll writes the directories of the new agents, and the files that all agents share, such as
// the gossip key.
func (r *tlsBootstrapRunner) saveAll(streams cli.Streams, dir string, agents []newAgent, ca *issue.Authority, isNew bool) error {
	key, err := gossipKeyOf(filepath.Join(dir, gossipKeyFile))
	if err != nil {
		return err
	}
	if r.cluster != nil {
		if err := r.saveCluster(dir, agents); err != nil {
			return err
		}
	}
	tokens := agentTokens(filepath.Join(dir, tokensDir))
	if r.acl {
		if err := tokens.createSecrets(agents, filepath.Join(dir, rootToken)); err != nil {
			return err
		}
	}
	for _, agent := range agents {
		if err := r.save(dir, agent, ca, key); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Saved %s\n", filepath.Join(dir, agent.name))
		if r.acl && !isNew && r.cluster == nil {
			fmt.Fprintf(streams.Out, "    To add its token to a running cluster: muster acl token create -node-identity=%s:%s -secret=@%s\n",
				agent.name, r.datacenter, tokens.file(agent.name))
		}
	}
	if r.cluster != nil && len(agents) > 0 {
		fmt.Fprintln(streams.Out, `Copy each agent's directory to its host, and install it there with "muster setup host".`)
		if r.acl {
			fmt.Fprintf(streams.Out, "Once the servers are running, create the tokens with \"muster setup acl %s\".\n", dir)
		}
	}
	return nil
}

// saveCluster writes the list of servers to clusterFile, and adds any new servers to retry_join in
// the configuration of the existing agents.
func (r *tlsBootstrapRunner) saveCluster(dir string, agents []newAgent) error {
	changes := edits{}
	if exists(filepath.Join(dir, clusterFile)) && slices.ContainsFunc(agents, func(a newAgent) bool { return a.server }) {
		d, err := openDeployment(dir)
		if err != nil {
			return err
		}
		d.cluster = r.cluster
		if err := d.prepareJoin(changes, ""); err != nil {
			return err
		}
	}
	if err := r.cluster.save(dir); err != nil {
		return err
	}
	return changes.save()
}

// requests returns the certificate request of each agent.
func (r *tlsBootstrapRunner) requests() (map[string]issue.Request, error) {
	requests := map[string]issue.Request{}
	r.bind = map[string]netip.Addr{}
	for _, kind := range []struct {
		role  issue.Role
		names string
	}{{issue.Server, r.servers}, {issue.Client, r.clients}} {
		for entry := range strings.SplitSeq(kind.names, ",") {
			name, address, hasAddress := strings.Cut(strings.TrimSpace(entry), "=")
			request := issue.Request{Role: kind.role, Datacenter: r.datacenter, Domain: r.domain, DNSNames: []string{name}}
			switch _, twice := requests[name]; {
			case name == "" && !hasAddress:
				continue
			case twice:
				return nil, fmt.Errorf("the agent %q is named twice", name)
			case strings.Contains(name, "."):
				// A dotted name could let a client agent impersonate a server.
				return nil, fmt.Errorf("the agent name %q must not contain a dot; give an address as NAME=ADDRESS", name)
			case r.acl && name != strings.ToLower(name):
				return nil, fmt.Errorf("the agent name %q must be in lower case with -acl, to match its node identity", name)
			case kind.role == issue.Server:
				request.Node = name
			}
			if hasAddress {
				ip, err := netip.ParseAddr(address)
				if err != nil || name == "" || ip.IsUnspecified() || ip.Zone() != "" {
					return nil, fmt.Errorf("%q must be the name of an agent and the IP address of its host, as in a=10.0.0.1", entry)
				}
				r.bind[name], request.Addresses = ip, []net.IP{ip.AsSlice()}
			}
			requests[name] = request
		}
	}
	if len(requests) == 0 {
		return nil, errors.New("specify at least one agent with -servers or -clients")
	}
	return requests, r.addAddresses(requests)
}

// addAddresses adds the additional IP addresses to the requests.
func (r *tlsBootstrapRunner) addAddresses(requests map[string]issue.Request) error {
	for _, text := range r.addresses {
		name, address, _ := strings.Cut(text, "=")
		ip := net.ParseIP(address)
		request, known := requests[name]
		switch {
		case ip == nil:
			return fmt.Errorf("-additional-ipaddress=%s must be the name of an agent and an IP address, as in a=10.0.0.1", text)
		case !known:
			return fmt.Errorf("-additional-ipaddress=%s: %q is not listed in -servers or -clients", text, name)
		}
		request.Addresses = append(request.Addresses, ip)
		requests[name] = request
	}
	return nil
}

// createCLICertificate creates the CLI certificate unless it exists.
func (r *tlsBootstrapRunner) createCLICertificate(streams cli.Streams, dir string, ca *issue.Authority) error {
	request := issue.Request{Role: issue.CommandLine, Datacenter: r.datacenter, Domain: r.domain}
	pair, err := ca.Issue(request)
	if err != nil {
		return err
	}
	err = keyfiles.SavePair(streams, keyfiles.ForCertificate(request, 0).In(dir), pair)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// file is a file in an agent's directory.
type file struct {
	name    string // relative to the directory
	content []byte
}

// save atomically creates the directory of an agent.
func (r *tlsBootstrapRunner) save(dir string, agent newAgent, ca *issue.Authority, key string) error {
	// The file names include the agent's name, so that generic files in the agent's working
	// directory cannot shadow them. The files go into a subdirectory, because -config-dir does not
	// read subdirectories.
	certificate, private, trusted := "tls/"+agent.name+".pem", "tls/"+agent.name+"-key.pem", "tls/"+agent.name+"-ca.pem"
	settings := fmt.Sprintf(`# The name of an agent, its TLS and the gossip key. Paths are relative to this file.
node_name  = %q
datacenter = %q
domain     = %q
encrypt    = %q

ports {
  https = 8501
}

tls {
  defaults {
    ca_file         = %q
    cert_file       = %q
    key_file        = %q
    verify_incoming = true
    verify_outgoing = true
  }
  internal_rpc {
    verify_server_hostname = true
  }
}
`, agent.name, r.datacenter, r.domain, key, trusted, certificate, private)
	unfinished, err := os.MkdirTemp(dir, ".unfinished-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(unfinished)
	files := []file{{"tls.hcl", []byte(settings)}, {trusted, ca.Certificate}, {certificate, agent.pair.Certificate}, {private, agent.pair.Key}}
	if r.cluster != nil {
		files = append(files, file{mainConfig, []byte(r.cluster.settings(agent.server, r.bind[agent.name]))})
	}
	if r.acl {
		access, err := aclFiles(dir, agent, r.cluster != nil)
		if err != nil {
			return err
		}
		files = append(files, access...)
	}
	for _, file := range files {
		path := filepath.Join(unfinished, file.name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := keyfiles.SaveNew(path, file.content, 0o600); err != nil {
			return err
		}
	}
	return os.Rename(unfinished, filepath.Join(dir, agent.name))
}

// gossipKeyOf reads the gossip key from a file, creating the file if necessary.
func gossipKeyOf(path string) (string, error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		key := keyfiles.NewGossipKey()
		return key, saveSecret(path, key)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("cannot read the gossip key: %w", err)
	}
	key := strings.TrimSpace(string(text))
	if bytes, err := base64.StdEncoding.DecodeString(key); err != nil || len(bytes) != keyfiles.GossipKeySize {
		return "", fmt.Errorf("%s does not contain a gossip key of %d bytes in base64", path, keyfiles.GossipKeySize)
	}
	return key, nil
}
