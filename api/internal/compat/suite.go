package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const clientModule = "github.com/hashicorp/consul/api"

// packages maps the names of the client's packages to their directories within a [suite].
var packages = map[string]string{"api": "api", "watch": "api/watch"}

// suite is a temporary directory with a copy of the client, its test binaries and the files that they need.
type suite struct{ dir string }

func (s suite) path(name string) string { return filepath.Join(s.dir, name) }

// prepare copies the client's module into the suite. It also links the Muster binary under the name
// "consul", which the client's tests look for on PATH.
func (s suite) prepare(ctx context.Context, binary string) error {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return err
	}
	// Check early that this command works, because the tests run it before they start an agent.
	if _, err := output(exec.CommandContext(ctx, binary, "version", "-format=json")); err != nil {
		return err
	}
	if err := os.Symlink(binary, s.path("consul")); err != nil {
		return err
	}
	text, err := output(exec.CommandContext(ctx, "go", "mod", "download", "-json", clientModule))
	if err != nil {
		return err
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(text, &module); err != nil {
		return err
	}
	if err := os.CopyFS(s.path("api"), os.DirFS(module.Dir)); err != nil {
		return err
	}
	if err := removeMeshWait(s.path("api/api_test.go")); err != nil {
		return err
	}
	return writeCerts(s.path("test/client_certs"))
}

// removeMeshWait edits the client's test helper in file, so that tests do not wait for the service
// mesh's CA before they start. Only tests that tests.txt excludes use that CA.
func removeMeshWait(file string) error {
	wait := []byte("server.WaitForActiveCARoot(t)")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if !bytes.Contains(text, wait) {
		return fmt.Errorf("%s does not contain %s", file, wait)
	}
	return os.WriteFile(file, bytes.ReplaceAll(text, wait, []byte("_ = server")), 0o644)
}

// build compiles the tests, and returns their IDs.
func (s suite) build(ctx context.Context) (ids []string, err error) {
	for pkg := range packages {
		program := s.path(pkg + ".test")
		if _, err := output(s.command(ctx, pkg, "go", "test", "-c", "-mod=mod", "-vet=off", "-o", program)); err != nil {
			return nil, err
		}
		names, err := output(s.command(ctx, pkg, program, "-test.list=^Test"))
		if err != nil {
			return nil, err
		}
		for name := range strings.FieldsSeq(string(names)) {
			ids = append(ids, test{pkg: pkg, name: name}.id())
		}
	}
	return ids, nil
}

// command returns a command that runs in the directory of one of the client's packages. It removes
// the environment variables that would configure the client or its tests.
func (s suite) command(ctx context.Context, pkg, program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, program, args...)
	c.Dir = s.path(packages[pkg])
	c.Env = slices.DeleteFunc(c.Environ(), func(v string) bool { return strings.HasPrefix(v, "CONSUL_") || strings.HasPrefix(v, "TEST_") })
	c.Env = append(c.Env, "GOWORK=off", "PATH="+s.dir+":"+os.Getenv("PATH"))
	return c
}

// output runs a command and returns its standard output. If the command fails, the error includes
// everything that it printed.
func output(c *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	c.Stderr = &stderr
	stdout, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s%s", c, err, stdout, &stderr)
	}
	return stdout, nil
}
