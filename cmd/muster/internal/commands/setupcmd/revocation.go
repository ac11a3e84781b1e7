package setupcmd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// revocationsFile lists the SHA-256 digests of the secrets that setup has revoked. The cluster cannot keep this record,
// because the restore that brings a token back would also undo the record.
const revocationsFile = "cluster.revoked"

func secretDigest(secret string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(secret))) }

// revocations holds the digests in a cluster directory's revocationsFile. Commands read that file
// before they change anything.
type revocations struct {
	dir     string
	digests []string
}

func readRevocations(dir string) (*revocations, error) {
	text, err := readOptional(filepath.Join(dir, revocationsFile))
	if err != nil {
		return nil, fmt.Errorf("cannot read the record of revoked tokens: %w", err)
	}
	return &revocations{dir, strings.Fields(string(text))}, nil
}

func (r *revocations) has(secret string) bool {
	return slices.Contains(r.digests, secretDigest(secret))
}

func (r *revocations) record(secret string) error {
	if r.has(secret) {
		return nil
	}
	digests := append(slices.Clone(r.digests), secretDigest(secret))
	err := atomicfile.Replace(filepath.Join(r.dir, revocationsFile), unfinishedFile, []byte(strings.Join(digests, "\n")+"\n"), 0o600)
	if err == nil {
		r.digests = digests
	}
	return err
}

// revoke records the secret in a file as revoked, and deletes its token. Neither the file nor the token has to exist.
func (r *revocations) revoke(acl *api.ACL, path string, options *api.WriteOptions) error {
	secret, err := cli.ReadToken(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = r.record(secret)
	}
	if err != nil {
		return err
	}
	token, err := findToken(acl, secret)
	if token != nil {
		_, err = acl.TokenDelete(token.AccessorID, options)
	}
	return err
}

// revokeAgain deletes the tokens that were revoked earlier but exist in the cluster again, as
// happens after restoring an older snapshot. If such a token is still one of the directory's
// current tokens, revokeAgain only prints a warning, because hosts may depend on the token.
//
// If the token that replaced a revoked one is missing, the commands create it only when asked to,
// because an operator may have revoked the replacement manually.
func (r *revocations) revokeAgain(streams cli.Streams, acl *api.ACL, current []plannedToken, options *api.WriteOptions) (err error) {
	if len(r.digests) == 0 {
		return nil
	}
	root := plannedRoot(r.dir)
	root.token.SecretID, err = cli.ReadToken(root.file)
	if err != nil {
		return err
	}
	current = append(slices.Clone(current), root)
	listed, _, err := acl.TokenList(&api.QueryOptions{Token: options.Token, RequireConsistent: true})
	if err != nil {
		return fmt.Errorf("cannot list the tokens: %w", err)
	}
	for _, token := range listed {
		if !r.has(token.SecretID) {
			continue
		}
		if i := slices.IndexFunc(current, func(t plannedToken) bool { return t.token.SecretID == token.SecretID }); i >= 0 {
			fmt.Fprintf(streams.Err, "Warning: the secret in %s was revoked earlier, but is valid.\nTo replace it, run: muster setup rotate-token %s %s\n",
				current[i].file, shellQuote(r.dir), current[i].name)
			continue
		}
		if _, err := acl.TokenDelete(token.AccessorID, options); err != nil {
			return fmt.Errorf("cannot delete the revoked token %s: %w", token.AccessorID, err)
		}
		fmt.Fprintf(streams.Out, "==> Deleted the token %s (%q), which was revoked earlier but had become valid again\n", token.AccessorID, token.Description)
	}
	return nil
}
