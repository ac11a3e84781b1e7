package setupcmd

import (
	"fmt"
	"net/netip"
	"strings"
)

// fallbackKey is the configuration key that allows stale discovery results during an outage.
const fallbackKey = "discovery_fallback_max_stale"

const fallbackSettings = `
# Catalog and health reads accept stale data while the leader fails, so that discovery survives an outage of the servers.
` + fallbackKey + ` = "72h"
`

const staleSettings = `
# Catalog and health reads accept stale data by default, so that discovery survives an outage of the servers.
discovery_max_stale = "72h"
`

// auditSettings is the audit log configuration. It keeps up to a month of records, in at most about
// 1 GiB.
const auditSettings = `
audit_file            = "/var/log/muster/audit.log"
audit_exclude_routine = true
log_rotate_bytes      = 33554432
log_rotate_max_files  = 30
`

// hostSettings describes the mainConfig of an agent that runs as muster.service.
type hostSettings struct {
	header    string // the beginning of the first comment, which names the command that replaces the file
	server    bool
	join      string     // the line that sets retry_join, or ""
	bind      netip.Addr // may be the zero value
	discovery string     // fallbackSettings, staleSettings or ""
	audit     bool

	// These apply only to a server. An expect of 0 leaves bootstrap_expect unset.
	ui                bool
	expect, minQuorum int
	https             []string
	httpsCondition    string // completes the comment on the HTTPS addresses
}

func (h hostSettings) text() string {
	text := fmt.Sprintf(`%s replaces this file, so keep your own
# settings in another one. Files are read in name order, and later ones take precedence.
server         = %t
data_dir       = %q
%sretry_interval = "5s"
`, h.header, h.server, dataDir, h.join)
	if h.bind.IsValid() {
		text += fmt.Sprintf("bind_addr      = %q\n", h.bind)
	}
	text += h.discovery
	if h.audit {
		text += auditSettings
	}
	if !h.server {
		return text
	}
	if h.ui {
		text += "\nui_config {\n  enabled = true\n}\n"
	}
	if h.expect > 0 {
		text += fmt.Sprintf("\nbootstrap_expect = %d\n", h.expect)
	}
	return text + fmt.Sprintf(`
# A failed server stays in the Raft configuration until a replacement has joined.
autopilot {
  min_quorum = %d
}

# Other hosts can use HTTPS%s. HTTP and DNS listen only on 127.0.0.1.
addresses {
  https = %q
}
`, h.minQuorum, h.httpsCondition, strings.Join(h.https, " "))
}

// backupTokenFile returns the file that gives muster-backup.service its token.
func backupTokenFile(secret string) file {
	return file{backupEnvironment, []byte("MUSTER_HTTP_TOKEN=" + secret + "\n")}
}
