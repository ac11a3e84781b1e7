package tlscmd

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"strings"

	"github.com/muster-sd/muster/agent/certs/issue"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func tlsAuthorityCommand() *cli.Command {
	return &cli.Command{
		Name:    "create",
		Summary: "Make an authority, in two new files of this folder",
		Details: `Agents get the certificate, DOMAIN-agent-ca.pem. Whoever has the key,
DOMAIN-agent-ca-key.pem, can pose as a server: keep it away from agents.`,
		Examples: []cli.Example{{Description: "An authority", Line: "muster tls ca create"}},
		New:      func() cli.Runner { return &tlsAuthorityRunner{} },
	}
}

type tlsAuthorityRunner struct {
	options issue.AuthorityOptions
	names   cli.ListFlag
}

func (r *tlsAuthorityRunner) Define(flags *flag.FlagSet) {
	flags.IntVar(&r.options.Days, "days", 5*365, "How long it is valid, in `days`.")
	flags.StringVar(&r.options.Domain, "domain", issue.DefaultDomain, "The `domain` of the cluster.")
	flags.StringVar(&r.options.CommonName, "common-name", "", "The `name` that people see.")
	flags.BoolVar(&r.options.Constrained, "name-constraint", false, "Let it vouch only for names in the domain and localhost.")
	flags.Var(&r.names, "additional-name-constraint", "A further `domain` that it may vouch for, with -name-constraint. May be repeated.")
	flags.StringVar(&r.options.ClusterID, "cluster-id", "", "An `ID` of the cluster that the certificate names.")
}

func (r *tlsAuthorityRunner) Run(streams cli.Streams, _ []string) error {
	if len(r.names) > 0 && !r.options.Constrained {
		return errors.New("-additional-name-constraint needs -name-constraint")
	}
	if r.options.Days == 0 {
		return errors.New("-days=0: a certificate is valid for a day at least")
	}
	r.options.Names = r.names
	authority, err := issue.NewAuthority(r.options)
	if err != nil {
		return err
	}
	return saved(streams, authorityFiles(strings.TrimSuffix(r.options.Domain, ".")), authority.Pair)
}

// saved writes new files and says their names.
func saved(streams cli.Streams, files pairFiles, pair issue.Pair) error {
	if err := files.save(pair); err != nil {
		return err
	}
	_, err := fmt.Fprintf(streams.Out, "==> Saved %s\n==> Saved %s\n", files.certificate, files.key)
	return err
}

func tlsCertificateCommand() *cli.Command {
	return &cli.Command{
		Name:    "create",
		Summary: "Make a certificate for a server, a client agent or the command line",
		Details: `It is signed by the authority whose files are in this folder, see "muster tls ca
create", and saved beside them under the first number that is free.`,
		Examples: []cli.Example{
			{Description: "For a server", Line: "muster tls cert create -server"},
			{Description: "For a client agent that others call by a name", Line: "muster tls cert create -client -additional-dnsname=web-1.example.com"},
		},
		New: func() cli.Runner { return &tlsCertificateRunner{} },
	}
}

type tlsCertificateRunner struct {
	server, client, cli bool
	authority           pairFiles
	request             issue.Request
	names, addresses    cli.ListFlag
}

// domainMark stands for the domain in the default names of an authority's files.
const domainMark = "#DOMAIN#"

func (r *tlsCertificateRunner) Define(flags *flag.FlagSet) {
	files := authorityFiles(domainMark)
	flags.BoolVar(&r.server, "server", false, "For a server.")
	flags.BoolVar(&r.client, "client", false, "For a client agent.")
	flags.BoolVar(&r.cli, "cli", false, "For the command line.")
	flags.StringVar(&r.authority.certificate, "ca", files.certificate, "The `file` with the certificate of the authority.")
	flags.StringVar(&r.authority.key, "key", files.key, "The `file` with its key.")
	flags.IntVar(&r.request.Days, "days", 365, "How long it is valid, in `days`, and at most as long as the authority.")
	flags.StringVar(&r.request.Datacenter, "dc", "dc1", "The `datacenter` of the agent.")
	flags.StringVar(&r.request.Domain, "domain", issue.DefaultDomain, "The `domain` of the cluster.")
	flags.StringVar(&r.request.Node, "node", "", "The `name` of the server's node, which gets a DNS name of its own.")
	flags.Var(&r.names, "additional-dnsname", "A further DNS `name`. May be repeated.")
	flags.Var(&r.addresses, "additional-ipaddress", "A further IP `address`. May be repeated.")
}

func (r *tlsCertificateRunner) Run(streams cli.Streams, _ []string) error {
	switch {
	case r.server && !r.client && !r.cli:
		r.request.Role = issue.Server
	case r.client && !r.server && !r.cli:
		r.request.Role = issue.Client
	case r.cli && !r.server && !r.client:
		r.request.Role = issue.CommandLine
	default:
		return errors.New("exactly one of -server, -client and -cli says who the certificate is for")
	}
	if r.request.Days == 0 {
		return errors.New("-days=0: a certificate is valid for a day at least")
	}
	r.request.DNSNames = r.names
	for _, text := range r.addresses {
		address := net.ParseIP(text)
		if address == nil {
			return fmt.Errorf("-additional-ipaddress=%s is no IP address", text)
		}
		r.request.Addresses = append(r.request.Addresses, address)
	}
	r.request.Domain = strings.TrimSuffix(r.request.Domain, ".")
	r.authority.certificate = strings.ReplaceAll(r.authority.certificate, domainMark, r.request.Domain)
	r.authority.key = strings.ReplaceAll(r.authority.key, domainMark, r.request.Domain)
	authority, err := r.authority.authority()
	if err != nil {
		return err
	}
	pair, err := authority.Issue(r.request)
	if err != nil {
		return err
	}
	for number := range maxCertificates {
		err := saved(streams, certificateFiles(r.request, number), pair)
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return fmt.Errorf("this folder has %d certificates of the kind, and no more fit", maxCertificates)
}
