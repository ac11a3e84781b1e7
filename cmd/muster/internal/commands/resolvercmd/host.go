package resolvercmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// host is the system that the command inspects and changes.
type host struct {
	root string
	// run executes a command line, which is split at spaces, and returns its output.
	run func(ctx context.Context, line string) (string, error)
	// lookup queries one DNS server for the IPv4 addresses of a name.
	lookup func(ctx context.Context, server, name string) ([]netip.Addr, error)
}

func runProgram(ctx context.Context, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, programTimeout)
	defer cancel()
	words := strings.Fields(line)
	out, err := exec.CommandContext(ctx, words[0], words[1:]...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", line, err)
	}
	return string(out), nil
}

func lookup(ctx context.Context, server, name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
	found, err := resolver.LookupNetIP(ctx, "ip4", name+".")
	if failed, ok := errors.AsType[*net.DNSError](err); ok {
		// Keep only the cause. The full message names the server in resolv.conf, which was not the
		// server queried.
		err = errors.New(failed.Err)
	}
	return found, err
}

func (h host) isActive(ctx context.Context, unit string) bool {
	_, err := h.run(ctx, "systemctl is-active "+unit)
	return err == nil
}

// read returns the content of a file, or "" if it does not exist.
func (h host) read(path string) (string, error) {
	content, err := os.ReadFile(filepath.Join(h.root, path))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(content), err
}

// write replaces a file atomically and keeps its mode. It removes the file if content is "".
func (h host) write(path, content string) error {
	path = filepath.Join(h.root, path)
	if content == "" {
		return os.Remove(path)
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	mode := fs.FileMode(0o644)
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	// Set the directory's mode explicitly, regardless of root's umask, because systemd-resolved
	// reads the directory as an unprivileged user.
	err := os.Mkdir(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.Chmod(filepath.Dir(path), 0o755)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return atomicfile.Replace(path, ".muster-*", []byte(content), mode)
}
