package setupcmd

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"uuid"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
	"github.com/muster-sd/muster/internal/autojoin"
)

// The files of "setup init", besides rootToken and cliEnvironment.
const (
	serverSecret       = "server.secret"
	clientSecret       = "client.secret"
	serversCertificate = "servers.pem"
)

func setupInitCommand() *cli.Command {
	return &cli.Command{
		Name:      "init",
		Summary:   "Generate the secrets of a new secure cluster",
		Arguments: "SERVER...",
		MinArgs:   1, MaxArgs: -1,
		Details: `Each SERVER is an entry of retry_join, by which hosts find the servers: an IP address, a
DNS name or a cloud auto-join entry. The command contacts no host, and writes these files
to the current directory:

    server.secret   for "muster setup join" on each server; grants full control
    client.secret   for "muster setup join" on any other host
    root.token      the management token
    servers.pem     the servers' certificate, for HTTPS clients
    cli.env         points muster commands at the cluster; load it with ". ./cli.env"

If one of the files exists, the command writes nothing.`,
		Examples: []cli.Example{
			{Description: "A cluster with three servers", Line: "muster setup init 10.0.0.11 10.0.0.12 10.0.0.13"},
			{Description: "Servers behind a DNS name", Line: "muster setup init -datacenter=east servers.east.example.com"},
		},
		New: func() cli.Runner { return &setupInitRunner{} },
	}
}

type setupInitRunner struct{ datacenter, domain string }

func (r *setupInitRunner) Define(flags *flag.FlagSet) {
	flags.StringVar(&r.datacenter, "datacenter", "dc1", "The `name` of the datacenter.")
	flags.StringVar(&r.domain, "domain", issue.DefaultDomain, "The DNS `domain` of the cluster.")
}

func (r *setupInitRunner) Run(streams cli.Streams, servers []string) error {
	s, err := r.generate(servers)
	if err != nil {
		return err
	}
	server := s.endpoint()
	environment, err := server.script()
	if err != nil {
		return err
	}
	client := *s
	client.Key, client.Management = "", ""
	files := []file{
		{serverSecret, s.encode()}, {clientSecret, client.encode()}, {rootToken, []byte(s.Management + "\n")},
		{serversCertificate, []byte(s.Certificate)}, {cliEnvironment, environment},
	}
	if err := saveAllNew(files); err != nil {
		return err
	}
	for _, f := range files {
		fmt.Fprintf(streams.Out, "==> Saved %s\n", f.name)
	}
	fmt.Fprintf(streams.Out, `
Keep these files private, and back them up.

    On each server:     sudo muster setup join < %s
    On any other host:  sudo muster setup join < %s
    Then, here:         . ./%s; muster status

A new cluster waits for %d servers. For another number, pass -expect to "setup join".
All hosts, including the servers, depend on the join token in the secrets. Do not delete
that token, and do not rename its policy, %q.
`, serverSecret, clientSecret, cliEnvironment, minServers, acl.JoinPolicy)
	if len(server.all) == 0 {
		fmt.Fprintf(streams.Err, "Warning: no SERVER is an address or a DNS name. Replace SERVER in %s once you know the address of a server.\n", cliEnvironment)
	}
	return nil
}

// generate returns the secret of the servers of a new cluster.
func (r *setupInitRunner) generate(servers []string) (*joinSecret, error) {
	s := &joinSecret{
		Datacenter: strings.ToLower(r.datacenter), Domain: r.domain, Servers: servers,
		GossipKey: keyfiles.NewGossipKey(), Token: uuid.NewV4().String(), Management: uuid.NewV4().String(),
	}
	// Nothing checks whether a certificate is revoked, so a short validity would only add a renewal.
	pair, err := issue.SelfSigned(issue.Request{Role: issue.Server, Datacenter: s.Datacenter, Domain: s.Domain, Days: issue.MaxDays})
	if err != nil {
		return nil, err
	}
	s.Certificate, s.Key = string(pair.Certificate), string(pair.Key)
	return s, s.check()
}

func (s *joinSecret) encode() []byte {
	text, _ := json.MarshalIndent(s, "", "  ") // strings always encode
	return append(text, '\n')
}

// endpoint returns the HTTPS ports of the servers whose host the secret names.
func (s *joinSecret) endpoint() endpoint {
	e := endpoint{url: "https://SERVER:" + strconv.Itoa(httpsPort), ca: serversCertificate, token: rootToken, serverName: s.serverName()}
	for _, entry := range s.Servers {
		if autojoin.IsEntry(entry) || strings.Contains(entry, "{{") {
			continue
		}
		host, _, _ := net.SplitHostPort(entry)
		host = cmp.Or(host, strings.Trim(entry, "[] "))
		e.all = append(e.all, "https://"+net.JoinHostPort(host, strconv.Itoa(httpsPort)))
	}
	if len(e.all) > 0 {
		e.url = e.all[0]
	}
	return e
}

// saveAllNew creates files in the current directory. If it cannot create one, it leaves none.
func saveAllNew(files []file) error {
	for _, f := range files {
		if _, err := os.Lstat(f.name); err == nil {
			return fmt.Errorf("%s exists, and may belong to a running cluster; for a new cluster, use another directory", f.name)
		}
	}
	for i, f := range files {
		if err := keyfiles.SaveNew(f.name, f.content, 0o600); err != nil {
			for _, saved := range files[:i] {
				_ = os.Remove(saved.name) // a leftover file only makes the next run fail
			}
			return err
		}
	}
	return nil
}
