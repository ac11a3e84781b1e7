package aclcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/filetree"
	"github.com/muster-sd/muster/internal/text/charset"
)

// readPolicyFiles reads and validates the files that the arguments name. The error covers all invalid
// files, so that one run shows everything that the user must correct.
func readPolicyFiles(stderr io.Writer, args []string) ([]policyChange, error) {
	var changes []policyChange
	var errs []error
	files := map[string]string{} // by the name of the policy in lower case, since the agent ignores case
	for _, argument := range args {
		contents, err := readPolicyArgument(stderr, argument)
		errs = append(errs, err)
		for _, path := range slices.Sorted(maps.Keys(contents)) {
			policy, err := parsePolicyFile(path, contents[path])
			if err != nil {
				errs = append(errs, fmt.Errorf("cannot apply %q: %w", path, cli.Cause(err)))
				continue
			}
			switch name := strings.ToLower(policy.Name); {
			case files[name] == "":
				files[name] = path
				changes = append(changes, policyChange{Name: policy.Name, File: path, policy: policy})
			case files[name] != path:
				errs = append(errs, fmt.Errorf("both %q and %q define the policy %q", files[name], path, policy.Name))
			}
		}
	}
	return changes, errors.Join(errs...)
}

const textPolicyNames = "NAME.hcl or NAME.json"

func isPolicyFile(path string) bool {
	return filepath.Ext(path) == ".hcl" || filepath.Ext(path) == ".json"
}

// readPolicyArgument returns the contents of the files that one argument stands for, by their paths.
func readPolicyArgument(stderr io.Writer, argument string) (map[string][]byte, error) {
	info, err := os.Stat(argument)
	var content []byte
	switch {
	case err != nil:
	case info.IsDir():
		return readPolicyDir(stderr, argument)
	case !isPolicyFile(argument):
		err = errors.New("the file must be named " + textPolicyNames + ", where NAME is the name of the policy")
	case !info.Mode().IsRegular():
		err = errors.New("it is not a regular file")
	case info.Size() > cli.MaxData:
		err = fmt.Errorf("the file has %d bytes, and the limit is %d", info.Size(), cli.MaxData)
	default:
		content, err = os.ReadFile(argument)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot apply %q: %w", argument, cli.Cause(err))
	}
	return map[string][]byte{filepath.Clean(argument): content}, nil
}

func readPolicyDir(stderr io.Writer, dir string) (map[string][]byte, error) {
	tree, err := filetree.Read(dir, filetree.Options{
		MaxFileBytes: cli.MaxData, LimitName: "the limit",
		Skip: func(path string, isDir bool) (string, error) {
			if isDir || isPolicyFile(path) {
				return "", nil
			}
			return "the name is not " + textPolicyNames, nil
		},
	})
	if err != nil {
		return nil, err
	}
	for _, skipped := range tree.Skipped {
		fmt.Fprintf(stderr, "Skipped %q: %s.\n", filepath.Join(dir, skipped.Path), skipped.Reason)
	}
	if len(tree.Files) == 0 {
		return nil, fmt.Errorf("the directory %q has no file named %s", dir, textPolicyNames)
	}
	contents := map[string][]byte{}
	for path, content := range tree.Files {
		contents[filepath.Join(dir, path)] = content
	}
	return contents, nil
}

func parsePolicyFile(path string, content []byte) (*api.ACLPolicy, error) {
	text, err := io.ReadAll(charset.NewReader(bytes.NewReader(content)))
	if err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, errors.New("the file is empty; for a policy without rules, write {} or a comment into it")
	}
	policy := acl.Policy{Name: strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)), Rules: string(text)}
	if err := policy.Validate(); err != nil {
		return nil, err
	}
	if ignored := acl.Warnings(policy.Rules); len(ignored) > 0 {
		return nil, errors.New(strings.Join(ignored, "; "))
	}
	return &api.ACLPolicy{Name: policy.Name, Rules: policy.Rules}, nil
}
