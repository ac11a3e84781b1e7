package resolvercmd

import (
	"context"
	"fmt"
	"strings"
)

// Docker's snap has its own configuration file and systemd unit. The command does not edit that
// file, because "snap set" can overwrite changes to it.
const (
	snapPath = "/var/snap/docker/current/config/daemon.json"
	snapUnit = "snap.docker.dockerd"
)

// checkSnap handles Docker installed as a snap, which this command cannot configure. It returns an
// error if -docker would have no effect on the snap, or if -undo would remove a DNS server that the
// snap uses.
func (r *runner) checkSnap(ctx context.Context) error {
	if !r.docker && !r.undo {
		return nil
	}
	settings, err := r.read(snapPath)
	switch {
	case err != nil:
		return err
	case r.undo && strings.Contains(settings, linkAddress):
		return fmt.Errorf(`-undo would remove %s, the DNS server of Docker's snap; delete it from "dns" in %s, `+
			`run "snap restart docker", and try again`, linkAddress, snapPath)
	case r.undo:
	case r.isActive(ctx, snapUnit), settings != "" && !r.isActive(ctx, "docker"):
		return fmt.Errorf("-docker does not support Docker's snap, which ignores %s; "+
			"run the command without -docker, and then follow docs/guides/dns.md#dockers-snap", dockerPath)
	}
	return nil
}
