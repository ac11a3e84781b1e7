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
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
)

func tlsCACommand() *cli.Command {
	return &cli.Command{
		Name:    "create",
		Summary: "Create a CA certificate and key in the current directory",
		Details: `Distribute the certificate, DOMAIN-agent-ca.pem, to the agents. Do not distribute the
key, DOMAIN-agent-ca-key.pem: anyone who has it can impersonate a server.`,
		Examples: []cli.Example{{Description: "Create a CA", Line: "muster tls ca create"}},
		New:      func() cli.Runner { return &tlsCARunner{} },
	}
}

type tlsCARunner struct {
	options issue.AuthorityOptions
	names   cli.ListFlag
}

func (r *tlsCARunner) Define(flags *flag.FlagSet) {
	flags.IntVar(&r.options.Days, "days", 5*365, "The validity period in `days`.")
	flags.StringVar(&r.options.Domain, "domain", issue.DefaultDomain, "The `domain` of the cluster.")
	flags.StringVar(&r.options.CommonName, "common-name", "", "The common `name` of the CA.")
	flags.BoolVar(&r.options.Constrained, "name-constraint", false, "Restrict the CA to names in the domain and localhost.")
	flags.Var(&r.names, "additional-name-constraint", "An additional permitted `domain` for -name-constraint. May be repeated.")
	flags.StringVar(&r.options.ClusterID, "cluster-id", "", "A cluster `ID` to include in the certificate.")
}

func (r *tlsCARunner) Run(streams cli.Streams, _ []string) error {
	if len(r.names) > 0 && !r.options.Constrained {
		return errors.New("-additional-name-constraint requires -name-constraint")
	}
	if r.options.Days == 0 {
		return errors.New("-days=0: must be at least 1")
	}
	r.options.Names = r.names
	ca, err := issue.NewAuthority(r.options)
	if err != nil {
		return err
	}
	return keyfiles.SavePair(streams, keyfiles.ForCA(strings.TrimSuffix(r.options.Domain, ".")), ca.Pair)
}

func tlsCertificateCommand() *cli.Command {
	return &cli.Command{
		Name:    "create",
		Summary: "Create a certificate for a server, a client agent or the CLI",
		Details: `Signs the certificate with the CA in the current directory (see "muster tls ca create")
and saves it there, using the first unused number in the file name.`,
		Examples: []cli.Example{
			{Description: "Create a server certificate", Line: "muster tls cert create -server"},
			{Description: "Create a client agent certificate with an additional DNS name", Line: "muster tls cert create -client -additional-dnsname=web-1.example.com"},
		},
		New: func() cli.Runner { return &tlsCertificateRunner{} },
	}
}

type tlsCertificateRunner struct {
	server, client, cli bool
	ca                  keyfiles.Pair
	request             issue.Request
	names, addresses    cli.ListFlag
}

// domainMark is a placeholder in the names of the CA's files. It is replaced with the DNS domain.
const domainMark = "#DOMAIN#"

func (r *tlsCertificateRunner) Define(flags *flag.FlagSet) {
	files := keyfiles.ForCA(domainMark)
	flags.BoolVar(&r.server, "server", false, "Create a server certificate.")
	flags.BoolVar(&r.client, "client", false, "Create a client agent certificate.")
	flags.BoolVar(&r.cli, "cli", false, "Create a CLI certificate.")
	flags.StringVar(&r.ca.Certificate, "ca", files.Certificate, "The CA certificate `file`.")
	flags.StringVar(&r.ca.Key, "key", files.Key, "The CA private key `file`.")
	flags.IntVar(&r.request.Days, "days", keyfiles.DefaultDays, "The validity period in `days`, limited to that of the CA.")
	flags.StringVar(&r.request.Datacenter, "dc", "dc1", "The `datacenter` of the agent.")
	flags.StringVar(&r.request.Domain, "domain", issue.DefaultDomain, "The `domain` of the cluster.")
	flags.StringVar(&r.request.Node, "node", "", "The server's node `name`, added as the DNS name NODE.server.DC.DOMAIN.")
	flags.Var(&r.names, "additional-dnsname", "An additional DNS `name`. May be repeated.")
	flags.Var(&r.addresses, "additional-ipaddress", "An additional IP `address`. May be repeated.")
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
		return errors.New("exactly one of -server, -client and -cli is required")
	}
	if r.request.Days == 0 {
		return errors.New("-days=0: must be at least 1")
	}
	r.request.DNSNames = r.names
	for _, text := range r.addresses {
		address := net.ParseIP(text)
		if address == nil {
			return fmt.Errorf("-additional-ipaddress=%s is not an IP address", text)
		}
		r.request.Addresses = append(r.request.Addresses, address)
	}
	r.request.Domain = strings.TrimSuffix(r.request.Domain, ".")
	r.ca.Certificate = strings.ReplaceAll(r.ca.Certificate, domainMark, r.request.Domain)
	r.ca.Key = strings.ReplaceAll(r.ca.Key, domainMark, r.request.Domain)
	ca, err := r.ca.CA()
	if err != nil {
		return err
	}
	pair, err := ca.Issue(r.request)
	if err != nil {
		return err
	}
	keyfiles.WarnIfShortened(streams, ca, r.request.Days)
	for number := range maxCertificates {
		err := keyfiles.SavePair(streams, keyfiles.ForCertificate(r.request, number), pair)
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return fmt.Errorf("this directory has reached the limit of %d certificates of this kind", maxCertificates)
}
