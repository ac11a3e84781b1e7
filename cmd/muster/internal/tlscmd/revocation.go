package tlscmd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// revocationsFile lists the SHA-256 digests of the secrets that setup has revoked. The cluster cannot keep this record,
// because the restore that brings a token back would also undo the record.
const revocationsFile = "cluster.revoked"

func secretDigest(secret string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(secret))) }

func readRevocations(dir string) ([]string, error) {
	text, err := readOptional(filepath.Join(dir, revocationsFile))
	return strings.Fields(string(text)), err
}

func recordRevocation(dir, secret string) error {
	digests, err := readRevocations(dir)
	if err != nil || slices.Contains(digests, secretDigest(secret)) {
		return err
	}
	text := strings.Join(append(digests, secretDigest(secret)), "\n") + "\n"
	return files.Replace(filepath.Join(dir, revocationsFile), unfinishedFile, []byte(text), 0o600)
}

// revoke records the secret in a file as revoked, and deletes its token. Neither the file nor the token has to exist.
func revoke(acl *api.ACL, dir, path string, options *api.WriteOptions) error {
	secret, err := cli.ReadToken(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = recordRevocation(dir, secret)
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

// repeatRevocations deletes the revoked tokens that the cluster has again, as after the restore of an older snapshot.
// It only warns about one that is still among the directory's current tokens, because hosts may depend on it.
func repeatRevocations(streams cli.Streams, acl *api.ACL, dir string, current []plannedToken) error {
	digests, err := readRevocations(dir)
	if err != nil || len(digests) == 0 {
		return err
	}
	root := plannedToken{name: "root", file: filepath.Join(dir, rootToken)}
	if root.token.SecretID, err = cli.ReadToken(root.file); err != nil {
		return err
	}
	current = append(slices.Clone(current), root)
	listed, _, err := acl.TokenList(&api.QueryOptions{RequireConsistent: true})
	if err != nil {
		return fmt.Errorf("cannot list the tokens: %w", err)
	}
	for _, token := range listed {
		if !slices.Contains(digests, secretDigest(token.SecretID)) {
			continue
		}
		if i := slices.IndexFunc(current, func(t plannedToken) bool { return t.token.SecretID == token.SecretID }); i >= 0 {
			fmt.Fprintf(streams.Err, "Warning: the secret in %s was revoked earlier, but is valid.\nTo replace it, run: muster setup rotate-token %s %s\n",
				current[i].file, shellQuote(dir), current[i].name)
			continue
		}
		if _, err := acl.TokenDelete(token.AccessorID, nil); err != nil {
			return fmt.Errorf("cannot delete the revoked token %s: %w", token.AccessorID, err)
		}
		fmt.Fprintf(streams.Out, "==> Deleted the token %s (%q), which was revoked earlier but had become valid again\n", token.AccessorID, token.Description)
	}
	return nil
}
