package listen

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/user"
	"strconv"
)

// Owner holds the owner and the file mode of Unix sockets. An empty field keeps the system's
// default.
type Owner struct {
	// Mode is the file mode in octal, such as "0660".
	Mode string
	// User and Group are names or numeric IDs.
	User, Group string
}

func openUnix(path string, owner Owner, logger *slog.Logger) (net.Listener, error) {
	if err := removeStale(path, logger); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := owner.apply(path); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// removeStale removes a Unix socket that an earlier agent process left at path. It returns an error
// if the path is not a socket, or if a process still listens on it.
func removeStale(path string, logger *slog.Logger) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode().Type() != fs.ModeSocket:
		return errors.New("the path exists and is not a socket: move the file or choose another path")
	}
	if conn, err := net.DialTimeout("unix", path, socketProbe); err == nil {
		_ = conn.Close()
		return errors.New("another process is listening on the socket")
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	logger.Warn("Removed a stale Unix socket", "path", path)
	return nil
}

// apply applies the mode, user and group in o to the socket file at path.
func (o Owner) apply(path string) error {
	if o.Mode != "" {
		mode, err := strconv.ParseUint(o.Mode, 8, 32)
		if err != nil {
			return fmt.Errorf("unix_sockets.mode %q is not an octal mode", o.Mode)
		}
		if err := os.Chmod(path, fs.FileMode(mode)); err != nil {
			return fmt.Errorf("cannot set unix_sockets.mode: %w", err)
		}
	}
	uid, gid := -1, -1
	if o.User != "" {
		u, err := user.Lookup(o.User)
		if err != nil {
			u, err = user.LookupId(o.User)
		}
		if err != nil {
			return fmt.Errorf("unix_sockets.user %q does not exist on this host", o.User)
		}
		uid, _ = strconv.Atoi(u.Uid)
	}
	if o.Group != "" {
		g, err := user.LookupGroup(o.Group)
		if err != nil {
			g, err = user.LookupGroupId(o.Group)
		}
		if err != nil {
			return fmt.Errorf("unix_sockets.group %q does not exist on this host", o.Group)
		}
		gid, _ = strconv.Atoi(g.Gid)
	}
	if uid < 0 && gid < 0 {
		return nil
	}
	if err := os.Chown(path, uid, gid); err != nil {
		return fmt.Errorf("cannot change the socket's owner to unix_sockets.user and unix_sockets.group: %w", err)
	}
	return nil
}
