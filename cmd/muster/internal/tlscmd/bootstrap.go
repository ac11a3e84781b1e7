package tlscmd

import (
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tlsBootstrapCommand() *cli.Command {
	return &cli.Command{
		Name:      "bootstrap",
		Summary:   "Make all certificates and keys of a cluster, in a folder for each agent",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `DIR/NAME is for the agent NAME: copy it there, to any place, and add it with
-config-dir. The agent then talks to others by TLS only, encrypts gossip, and serves
HTTPS on port 8501 to those who have a certificate. DIR itself keeps one for the command
line, and the key of the authority, which no agent needs. What is there is never
overwritten: run it again with more names to add agents.

Clients check that an agent's certificate has the name or address that they call. Each
has NAME, localhost and 127.0.0.1; -additional-ipaddress adds others.

With -acl, the agents also control access, and deny what no rule allows. Each has a token
for its own node, which a new cluster knows from the beginning. "muster acl bootstrap
DIR/root.token" makes the first token for people, with the secret that is there.`,
		Examples: []cli.Example{
			{Description: "Three servers and a client agent", Line: "muster tls bootstrap -acl -servers=a,b,c -clients=web-1 cluster"},
			{Description: "An agent that others call by its address", Line: "muster tls bootstrap -servers=a -additional-ipaddress=a=10.0.0.1 cluster"},
			{Description: "Start one of them", Line: "muster agent -config-dir=cluster/a -server -bootstrap-expect=3 -data-dir=data"},
		},
		New: func() cli.Runner { return &tlsBootstrapRunner{} },
	}
}

type tlsBootstrapRunner struct {
	servers, clients   string
	addresses          cli.ListFlag
	datacenter, domain string
	acl                bool
}

func (r *tlsBootstrapRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.servers, "servers", "", "The `names` of the servers, with commas between them.")
	flags.StringVar(&r.clients, "clients", "", "The `names` of the client agents, with commas between them.")
	flags.Var(&r.addresses, "additional-ipaddress", "A further IP address of an agent, as `NAME=ADDRESS`. May be repeated.")
	flags.BoolVar(&r.acl, "acl", false, "Let the agents control access, with a token for each.")
	flags.StringVar(&r.datacenter, "dc", "dc1", "The `datacenter`.")
	flags.StringVar(&r.domain, "domain", issue.DefaultDomain, "The DNS `domain` of the cluster.")
}

// newAgent is an agent that has no folder yet.
type newAgent struct {
	name   string
	server bool
	pair   issue.Pair
}

func (r *tlsBootstrapRunner) Run(streams cli.Streams, args []string) error {
	folder := args[0]
	r.domain = strings.TrimSuffix(r.domain, ".")
	requests, err := r.requests()
	if err != nil {
		return err
	}
	files := authorityFiles(r.domain).in(folder)
	authority, err := files.authority()
	isNew := errors.Is(err, fs.ErrNotExist)
	if isNew {
		// One file without the other is found when both are written.
		authority, err = issue.NewAuthority(issue.AuthorityOptions{Domain: r.domain})
	}
	if err != nil {
		return err
	}
	// All certificates are made before the first file, so that a bad name leaves none.
	agents, err := newAgents(streams, folder, authority, requests)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	if isNew {
		if err := saved(streams, files, authority.Pair); err != nil {
			return err
		}
	}
	if err := r.commandLine(streams, folder, authority); err != nil {
		return err
	}
	return r.saveAll(streams, folder, agents, authority, isNew)
}

// newAgents issues certificates for the agents that have no folder yet.
func newAgents(streams cli.Streams, folder string, authority *issue.Authority, requests map[string]issue.Request) ([]newAgent, error) {
	var agents []newAgent
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		if _, err := os.Lstat(filepath.Join(folder, name)); err == nil {
			fmt.Fprintf(streams.Err, "%s is there already, and stays as it is.\n", filepath.Join(folder, name))
			continue
		}
		pair, err := authority.Issue(requests[name])
		if err != nil {
			return nil, fmt.Errorf("the agent %q: %w", name, err)
		}
		agents = append(agents, newAgent{name, requests[name].Role == issue.Server, pair})
	}
	return agents, nil
}

// saveAll writes the folders of new agents, and what they share.
func (r *tlsBootstrapRunner) saveAll(streams cli.Streams, folder string, agents []newAgent, authority *issue.Authority, isNew bool) error {
	key, err := gossipKeyOf(filepath.Join(folder, "gossip.key"))
	if err != nil {
		return err
	}
	tokens := agentTokens(filepath.Join(folder, tokensFolder))
	if r.acl {
		if err := tokens.make(agents, filepath.Join(folder, rootToken)); err != nil {
			return err
		}
	}
	for _, agent := range agents {
		if err := r.save(folder, agent, authority, key); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "==> Saved %s\n", filepath.Join(folder, agent.name))
		if r.acl && !isNew {
			fmt.Fprintf(streams.Out, "    A cluster that runs is told of its token by: muster acl token create -node-identity=%s:%s -secret=@%s\n",
				agent.name, r.datacenter, tokens.file(agent.name))
		}
	}
	return nil
}

// requests returns what certificate each agent needs.
func (r *tlsBootstrapRunner) requests() (map[string]issue.Request, error) {
	requests := map[string]issue.Request{}
	for _, kind := range []struct {
		role  issue.Role
		names string
	}{{issue.Server, r.servers}, {issue.Client, r.clients}} {
		for name := range strings.SplitSeq(kind.names, ",") {
			name = strings.TrimSpace(name)
			request := issue.Request{Role: kind.role, Datacenter: r.datacenter, Domain: r.domain, DNSNames: []string{name}}
			switch _, twice := requests[name]; {
			case name == "":
				continue
			case twice:
				return nil, fmt.Errorf("the agent %q is named twice", name)
			case strings.Contains(name, "."):
				// It could be that of a server, as which a client agent must not pose.
				return nil, fmt.Errorf("the agent %q: its name may have no dot", name)
			case r.acl && name != strings.ToLower(name):
				return nil, fmt.Errorf("the agent %q: with -acl, its name must be in lower case, as in the rules for its token", name)
			case kind.role == issue.Server:
				request.Node = name
			}
			requests[name] = request
		}
	}
	if len(requests) == 0 {
		return nil, errors.New("-servers or -clients must name an agent")
	}
	return requests, r.addAddresses(requests)
}

// addAddresses puts further addresses into the requests of the agents that have them.
func (r *tlsBootstrapRunner) addAddresses(requests map[string]issue.Request) error {
	for _, text := range r.addresses {
		name, address, _ := strings.Cut(text, "=")
		ip := net.ParseIP(address)
		request, known := requests[name]
		switch {
		case ip == nil:
			return fmt.Errorf("-additional-ipaddress=%s must be the name of an agent and an IP address, as in a=10.0.0.1", text)
		case !known:
			return fmt.Errorf("-additional-ipaddress=%s: neither -servers nor -clients names %q", text, name)
		}
		request.Addresses = append(request.Addresses, ip)
		requests[name] = request
	}
	return nil
}

// commandLine makes the certificate for the command line unless there is one.
func (r *tlsBootstrapRunner) commandLine(streams cli.Streams, folder string, authority *issue.Authority) error {
	request := issue.Request{Role: issue.CommandLine, Datacenter: r.datacenter, Domain: r.domain}
	pair, err := authority.Issue(request)
	if err != nil {
		return err
	}
	err = saved(streams, certificateFiles(request, 0).in(folder), pair)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// save writes the folder of an agent, whole or not at all.
func (r *tlsBootstrapRunner) save(folder string, agent newAgent, authority *issue.Authority, key string) error {
	// Files are named by the agent, so that none in the folder that it is started in is
	// taken for them. They are one folder down, where no settings are looked for.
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
	unfinished, err := os.MkdirTemp(folder, ".unfinished-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(unfinished)
	if err := os.Mkdir(filepath.Join(unfinished, "tls"), 0o700); err != nil {
		return err
	}
	type file struct {
		name    string
		content []byte
	}
	files := []file{{"tls.hcl", []byte(settings)}, {trusted, authority.Certificate}, {certificate, agent.pair.Certificate}, {private, agent.pair.Key}}
	if r.acl {
		access, err := agentTokens(filepath.Join(folder, tokensFolder)).settings(agent.name, agent.server)
		if err != nil {
			return err
		}
		files = append(files, file{"acl.hcl", []byte(access)})
	}
	for _, file := range files {
		if err := saveNew(filepath.Join(unfinished, file.name), file.content, 0o600); err != nil {
			return err
		}
	}
	return os.Rename(unfinished, filepath.Join(folder, agent.name))
}

// gossipKeyOf returns the gossip key in a file, which is made if it is not there.
func gossipKeyOf(path string) (string, error) {
	key := newGossipKey()
	err := saveNew(path, []byte(key+"\n"), 0o600)
	if !errors.Is(err, fs.ErrExist) {
		return key, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("cannot read the gossip key: %w", err)
	}
	key = strings.TrimSpace(string(text))
	if bytes, err := base64.StdEncoding.DecodeString(key); err != nil || len(bytes) != gossipKeySize {
		return "", fmt.Errorf("%s holds no gossip key of %d bytes in base64", path, gossipKeySize)
	}
	return key, nil
}

// in returns the files of a folder.
func (f pairFiles) in(folder string) pairFiles {
	return pairFiles{filepath.Join(folder, f.certificate), filepath.Join(folder, f.key)}
}
