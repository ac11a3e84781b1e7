package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func readConfig(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := cli.ReadLimited(file, maxConfig)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	return text, nil
}

// readOptional is like readConfig, but treats a missing file as empty.
func readOptional(path string) ([]byte, error) {
	text, err := readConfig(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readFiles reads the regular files that match the patterns, in that order.
func readFiles(dir string, patterns ...string) (found []file, err error) {
	for _, pattern := range patterns {
		names, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.Mode().IsRegular() {
				continue
			}
			content, err := readConfig(filepath.Join(dir, name))
			if err != nil {
				return nil, err
			}
			found = append(found, file{name, content})
		}
	}
	return found, nil
}

// readAgentFiles reads the files in an agent's directory, in the order in which they must be
// installed. The history comes first, so that even a partly updated host refuses older files. The
// certificates come next, and then the configuration files that refer to them.
func readAgentFiles(dir string) ([]file, error) {
	if _, err := os.Stat(filepath.Join(dir, mainConfig)); err != nil {
		return nil, fmt.Errorf(`%s is not an agent's directory from "muster tls bootstrap -servers=NAME=ADDRESS": %w`, dir, err)
	}
	return readFiles(dir, agentHistory, "tls/*.pem", backupEnvironment, "*.hcl")
}

func contentOf(all []file, name string) []byte {
	for _, f := range all {
		if f.name == name {
			return f.content
		}
	}
	return nil
}

// agentName returns the agent whose CA file and certificate are among the files.
func agentName(generated []file) string {
	for _, f := range generated {
		if base, ok := strings.CutSuffix(f.name, caSuffix); ok && contentOf(generated, base+".pem") != nil {
			return path.Base(base)
		}
	}
	return ""
}
