package datadir

import (
	"crypto/sha512"
	"errors"
	"log/slog"
	"strings"
	"uuid"

	"github.com/muster-sd/muster/agent/process/host"
	"github.com/muster-sd/muster/catalog/acl"
)

// NewNodeID returns an ID for a node that has none. If ofHost is true, the ID is derived from the
// machine's ID, and so is always the same on this machine. Otherwise it is random.
func NewNodeID(ofHost bool, logger *slog.Logger) (string, error) {
	if ofHost {
		return hostNodeID(host.MachineIDs(), logger.Info)
	}
	return uuid.NewV4().String(), nil
}

// hostNodeID derives a node ID from the first usable machine ID. It hashes the machine ID, because
// the system may treat that ID as a secret.
func hostNodeID(ids []host.MachineID, log func(string, ...any)) (string, error) {
	for _, id := range ids {
		text := strings.ToLower(strings.TrimSpace(id.Text))
		if len(text) == 32 { // systemd's format, without hyphens
			text = text[:8] + "-" + text[8:12] + "-" + text[12:16] + "-" + text[16:20] + "-" + text[20:]
		}
		if !acl.IsUUID(text) || strings.Trim(text, "0-") == "" || strings.Trim(text, "f-") == "" {
			continue // invalid, or the placeholder of firmware without an ID
		}
		log("Derived the node ID from the host ID", "from", id.From)
		sum := sha512.Sum512([]byte(text))
		return uuid.UUID(sum[:16]).String(), nil
	}
	return "", errors.New("disable_host_node_id = false, but this host has no ID from which to derive the node ID: set node_id or remove the setting")
}
