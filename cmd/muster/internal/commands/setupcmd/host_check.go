package setupcmd

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// exitRefused is the exit status of "setup host -check" if the host would refuse to install the
// files.
const exitRefused cli.ExitStatus = 3

const currentCopyAdvice = `Use the current copy of this cluster's directory. If it is lost, see "The cluster directory"
in docs/operations/per-host-certificates.md.
`

// provenance identifies the agent, cluster and revision of a configuration directory.
// Its fields are empty if the directory was not generated.
type provenance struct {
	name             string
	history          history
	cas, certificate bundle
}

// readProvenance reads the history, the CA certificates and the certificate of the named agent from
// dir. If name is empty, it takes the name from node_name in tls.hcl.
func readProvenance(dir, name string) (provenance, error) {
	if name == "" {
		text, err := readOptional(filepath.Join(dir, "tls.hcl"))
		if err != nil {
			return provenance{}, err
		}
		name = stringSetting(text, "node_name")
	}
	h, historyErr := readHistory(filepath.Join(dir, agentHistory))
	cas, caErr := readOptional(filepath.Join(dir, "tls", name+caSuffix))
	certificate, err := readOptional(filepath.Join(dir, "tls", name+".pem"))
	return provenance{name, h, parseBundle(cas), parseBundle(certificate)}, errors.Join(historyErr, caErr, err)
}

func (p provenance) trusts(other provenance) bool { return p.cas.signed(other.certificate) }

// compare reads the provenance of the installed files and of the new ones.
func (r *setupHostRunner) compare(dir string, generated []file) (installed, next provenance, err error) {
	if next, err = readProvenance(dir, agentName(generated)); err != nil {
		return installed, next, err
	}
	config := filepath.Join(r.root, configDir)
	if installed, err = readProvenance(config, ""); err == nil && installed.cas == nil { // node_name in tls.hcl was edited by hand
		installed, err = readProvenance(config, next.name)
	}
	return installed, next, err
}

// withAdvice attaches advice to err. With -check, it puts the advice into the error text, because
// that mode prints only the text.
func (r *setupHostRunner) withAdvice(err error, advice string) error {
	if r.check {
		return fmt.Errorf("%w\n%s", err, strings.TrimSpace(advice))
	}
	return cli.WithAdvice(err, advice)
}

// refusal returns the reason why the next files must not replace the installed ones, or nil.
//
// It compares both the histories and the certificates. The certificates reveal outdated files even
// if the host has no history, or if its files were copied by hand.
func (r *setupHostRunner) refusal(installed, next provenance) error {
	data := filepath.Join(r.root, dataDir)
	server, related := exists(filepath.Join(data, "raft")), installed.history.related(next.history)
	sharesCA := slices.ContainsFunc(installed.cas, next.cas.has)
	var reason string
	switch {
	case exists(filepath.Join(r.root, configDir, joinConfig)) && exists(filepath.Join(r.root, configDir, cli.NodeTokenFile)):
		return r.withAdvice(errors.New(`this host was set up with "muster setup join", whose tokens would override these files`),
			fmt.Sprintf("To give the host its own certificate, first remove %s and %s from %s.\n", joinConfig, secretsDir, configDir))
	case server && installed.cas == nil && !related && !r.keepData:
		// The host has Raft state, but no generated configuration. Typically, its server has
		// already run with the OS package's default configuration. With that state, it would never
		// join the new cluster's other servers.
		return r.withAdvice(fmt.Errorf("%s contains the Raft state of an earlier server, which cannot join a new cluster", data),
			fmt.Sprintf("If the state belongs to this cluster, pass -keep-data.\nIf no cluster needs this server, run \"systemctl stop muster\", move %s away, and try again.\n", data))
	case r.force, server && r.keepData && !related && !sharesCA:
		return nil
	case !next.history.includes(installed.history) && (related || sharesCA):
		reason = fmt.Sprintf("are outdated: they lack the changes of revision %d, which this host received from another copy of the directory", len(installed.history))
	case !next.history.includes(installed.history):
		reason = "are outdated or belong to another cluster: this host was set up from another directory"
	case installed.trusts(installed) && !(installed.trusts(next) && next.trusts(installed)):
		// The new files and the installed files do not trust each other's CA. That matters only if
		// the installed certificate matches the installed CA, so that broken TLS files can still be
		// replaced.
		if related && len(next.history) > len(installed.history) && installed.name == next.name {
			return r.withAdvice(fmt.Errorf("the files of %s are newer, but this host has missed a phase of a CA rotation", next.name),
				fmt.Sprintf("If DIR is the current copy of the directory, run: muster setup push -force DIR %s\n", next.name))
		}
		reason = "are outdated or belong to another cluster: this host uses another CA"
	case server && installed.name != next.name && !r.keepData:
		return fmt.Errorf("the files are those of %s, but this host is the server %s", next.name, installed.name)
	default:
		return nil
	}
	return cli.WithAdvice(fmt.Errorf("the files of %s %s", next.name, reason), currentCopyAdvice)
}
