package importer

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/charset"
	"github.com/muster-sd/muster/kv/imports"
)

// source is a connection to etcd or ZooKeeper.
type source interface {
	// state returns the cluster's ID, if it has one, and its current revision or zxid.
	state() (imports.State, error)
	// scan calls visit for every item, in dependency order: a lease before its keys, and a znode
	// before its children. It returns nil only if it has listed all items.
	scan(visit func(record) error) error
	// omissions describes what the last scan could not copy.
	omissions() string
	close()
}

// record is a key, lease or znode that was read from the source.
type record struct {
	imports.Item
	size  int
	addTo func(*batch)
}

// sourceError is a failed request to the source.
type sourceError string

func (e sourceError) Error() string { return string(e) }

// sourceFlags are the flags that select the source.
type sourceFlags struct {
	address, authFile, saslFile           string
	tls                                   bool
	caFile, certFile, keyFile, serverName string
}

func (f *sourceFlags) define(flags *flag.FlagSet, from string) {
	flags.StringVar(&f.address, "from", "", from)
	flags.StringVar(&f.authFile, "from-auth-file", "", "A `file` with USER:PASSWORD for the source. For a ZooKeeper source, the file can list several digest identities, one per line.")
	flags.BoolVar(&f.tls, "from-tls", false, "Use TLS for the source. An https URL or another TLS flag for the source implies it.")
	flags.StringVar(&f.caFile, "from-ca-file", "", "A PEM `file` with the source's CA certificates. Default: those of the system.")
	flags.StringVar(&f.certFile, "from-client-cert", "", "A PEM `file` with a client certificate for the source.")
	flags.StringVar(&f.keyFile, "from-client-key", "", "A PEM `file` with the key of -from-client-cert.")
	flags.StringVar(&f.serverName, "from-tls-server-name", "", "The `name` to verify in the source's certificate. Default: the host of -from.")
}

// sourceConfig holds the values of [sourceFlags], with the files read.
type sourceConfig struct {
	root        string      // the ZooKeeper subtree to import, or empty
	address     string      // host and port
	tls         *tls.Config // nil for plaintext
	sasl        string      // USER:PASSWORD, or empty
	credentials []string    // USER:PASSWORD entries from -from-auth-file
}

func (f *sourceFlags) load() (c *sourceConfig, err error) {
	if strings.Contains(f.address, "@") {
		return nil, errors.New("-from must not contain credentials; use -from-auth-file")
	}
	address, secure := strings.CutPrefix(f.address, "https://")
	c = &sourceConfig{address: strings.TrimSuffix(strings.TrimPrefix(address, "http://"), "/")}
	host, port, _ := net.SplitHostPort(c.address) // on error, the empty host fails the next test
	if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
		return nil, fmt.Errorf("invalid -from %q: name one server with its port, without a path or chroot", f.address)
	}
	if secure || f.tls || cmp.Or(f.caFile, f.certFile, f.keyFile, f.serverName) != "" {
		c.tls, err = f.loadTLS()
	}
	if err == nil && f.authFile != "" {
		c.credentials, err = readCredentials("-from-auth-file", f.authFile)
	}
	if err == nil && f.saslFile != "" {
		var users []string
		if users, err = readCredentials("-from-sasl-file", f.saslFile); len(users) > 1 {
			return nil, fmt.Errorf("%s has %d entries, but SASL takes one USER:PASSWORD", f.saslFile, len(users))
		}
		c.sasl = strings.Join(users, "")
	}
	return c, err
}

func (f *sourceFlags) loadTLS() (*tls.Config, error) {
	config := &tls.Config{ServerName: f.serverName}
	if f.caFile != "" {
		cas, err := certs.ReadAuthorities(f.caFile, "")
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		for _, ca := range cas {
			config.RootCAs.AddCert(ca)
		}
	}
	if (f.certFile == "") != (f.keyFile == "") {
		return nil, errors.New("-from-client-cert and -from-client-key must be given together")
	}
	if f.certFile != "" {
		pair, err := certs.ReadCertificate(f.certFile, f.keyFile)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{*pair}
	}
	return config, nil
}

func readCredentials(flag, path string) ([]string, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", flag, err)
	}
	defer file.Close()
	text, err := cli.ReadLimited(charset.NewReader(file), maxAuthFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	lines := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	for i, line := range lines {
		if !strings.Contains(line, ":") {
			return nil, fmt.Errorf("entry %d of %s is not USER:PASSWORD", i+1, path)
		}
	}
	if len(lines) == 0 {
		return nil, fmt.Errorf("the file %s is empty; it must contain USER:PASSWORD", path)
	}
	return lines, nil
}

// fetchAll calls fetch for all inputs concurrently. It returns the results in order.
func fetchAll[In, Out any](inputs []In, fetch func(In) (Out, error)) ([]Out, error) {
	results, errs := make([]Out, len(inputs)), make([]error, len(inputs))
	var calls sync.WaitGroup
	for i, input := range inputs {
		calls.Go(func() { results[i], errs[i] = fetch(input) })
	}
	calls.Wait()
	return results, cmp.Or(errs...)
}
