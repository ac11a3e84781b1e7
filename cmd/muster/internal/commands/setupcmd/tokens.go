package setupcmd

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// unusedSuffix is appended to a secret's file name to name an empty marker file. The marker exists
// until the secret's token has been created in the cluster.
//
// Other copies of the cluster directory keep their marker. Suppose that the directory was copied
// after an agent was added, and before the agent's token was created. If the token is later
// deleted, a command that uses the copy creates it again.
const unusedSuffix = ".unused"

// These constants are the two descriptions of the backup policy. "setup acl" uses the description
// as a flag, stored in the cluster, that says whether all initial tokens have been created. Because
// the flag is in the cluster, it also applies when the command runs from an old copy of the cluster
// directory.
const (
	setupIncomplete = `Save snapshots ("muster setup acl" has not finished)`
	setupComplete   = "Save snapshots"
)

// errRevoked means that the cluster lacks a token whose secret is not marked as unused. An operator
// may have deleted the token on purpose.
var errRevoked = errors.New("the cluster does not have this token, so it may have been revoked")

// plannedToken is an ACL token that the cluster should have, and whose secret is in a file of the
// cluster directory.
type plannedToken struct {
	// name identifies the token on the command line, as in "agent/web-1". file is the path of its
	// secret.
	name, file string
	token      api.ACLToken
	// restore allows the token to be created even if its secret is not marked as unused.
	restore bool
}

// plannedRoot returns the management token of a directory, without its secret.
func plannedRoot(dir string) plannedToken {
	return plannedToken{name: "root", file: filepath.Join(dir, rootToken)}
}

// create creates the token unless it already exists. It returns errRevoked instead if the secret
// may have been used before and t.restore is false.
func (t plannedToken) create(streams cli.Streams, acl *api.ACL) error {
	found, err := findToken(acl, t.token.SecretID)
	switch {
	case err != nil, found != nil:
	case !t.restore && !exists(t.file+unusedSuffix):
		err = errRevoked
	default:
		if _, _, err = acl.TokenCreate(&t.token, nil); err == nil {
			fmt.Fprintf(streams.Out, "==> Created the token in %s\n", t.file)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot create the token in %s: %w", t.file, err)
	}
	return os.RemoveAll(t.file + unusedSuffix)
}

func (t plannedToken) revokedAdvice(dir string) string {
	return fmt.Sprintf("To replace it, run: muster setup rotate-token %s %s\nIf its secret has not leaked, run: muster setup acl -restore=%[2]s %[1]s\n", shellQuote(dir), t.name)
}

// createTokens creates the tokens that have never existed in the cluster. It returns the other
// missing tokens, which may have been revoked. It can be retried after any failure.
func createTokens(streams cli.Streams, client *api.Client, dir string, tokens []plannedToken) (revoked []plannedToken, err error) {
	if leader, err := client.Status().Leader(); err != nil {
		return nil, err
	} else if leader == "" {
		return nil, errors.New("no cluster leader")
	}
	acl := client.ACL()
	bootstrapped, err := createRoot(streams, acl, filepath.Join(dir, rootToken))
	if err != nil {
		return nil, err
	}
	policy, err := createBackupPolicy(acl, bootstrapped || !exists(filepath.Join(dir, cliEnvironment)))
	if err != nil {
		return nil, err
	}
	first := policy.Description == setupIncomplete
	for _, t := range tokens {
		t.restore = t.restore || first
		if err := t.create(streams, acl); errors.Is(err, errRevoked) {
			revoked = append(revoked, t)
		} else if err != nil {
			return nil, err
		}
	}
	if first {
		policy.Description = setupComplete
		_, _, err = acl.PolicyUpdate(policy, nil)
	}
	return revoked, err
}

// createRoot bootstraps the ACL system, unless the management token exists.
func createRoot(streams cli.Streams, acl *api.ACL, path string) (created bool, err error) {
	root, err := cli.ReadToken(path)
	if err != nil {
		return false, err
	}
	if found, err := findToken(acl, root); err != nil || found != nil {
		return false, err
	}
	if _, _, err := acl.BootstrapWithToken(root); err != nil {
		return false, fmt.Errorf("cannot bootstrap the ACL system: %w", err)
	}
	fmt.Fprintf(streams.Out, "==> Created the token in %s\n", path)
	return true, nil
}

// createBackupPolicy returns the backup token's policy, which it creates if necessary.
func createBackupPolicy(acl *api.ACL, newCluster bool) (*api.ACLPolicy, error) {
	policy, _, err := acl.PolicyReadByName(backupPolicy, &api.QueryOptions{RequireConsistent: true})
	if err == nil && policy == nil {
		policy = &api.ACLPolicy{Name: backupPolicy, Description: setupComplete, Rules: `acl = "write"`}
		if newCluster {
			policy.Description = setupIncomplete
		}
		policy, _, err = acl.PolicyCreate(policy, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the policy %s: %w", backupPolicy, err)
	}
	return policy, nil
}

// findToken returns the token with a secret, or nil if there is none.
func findToken(acl *api.ACL, secret string) (*api.ACLToken, error) {
	token, _, err := acl.TokenReadSelf(&api.QueryOptions{Token: secret, RequireConsistent: true})
	if status, ok := errors.AsType[api.StatusError](err); ok && status.Code == http.StatusForbidden {
		return nil, nil
	}
	return token, err
}

// unmarkSecrets deletes the unusedSuffix marker files from a new cluster directory. A new cluster
// gets its initial tokens without them. If they stayed, a backup copy of the directory could later
// recreate tokens that have been revoked.
func unmarkSecrets(dir string) error {
	marks, err := readFiles(dir, "*"+unusedSuffix, tokensDir+"/*"+unusedSuffix)
	for _, mark := range marks {
		err = errors.Join(err, os.Remove(filepath.Join(dir, mark.name)))
	}
	return err
}
