package agentcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/internal/version"
)

// printBanner prints the startup summary that precedes the log. If asConsul is set, it uses
// Consul's name and version, because scripts that start Consul search the banner for them.
func printBanner(w io.Writer, cfg *config.Config, asConsul bool) {
	name, other := "Muster", [2]string{"Compatible with", "'Consul " + version.Consul + "'"}
	rows := bannerRows(cfg)
	if asConsul {
		name, other = "Consul", [2]string{"Muster", rows[0][1]}
		rows[0][1] = "'" + version.Consul + "'"
	}
	rows = slices.Insert(rows, 1, other)
	fmt.Fprintf(w, "==> Starting %s agent...\n", name)
	width := 0
	for _, row := range rows {
		width = max(width, len(row[0]))
	}
	for _, row := range rows {
		fmt.Fprintf(w, "%*s: %s\n", width+2, row[0], row[1])
	}
	fmt.Fprint(w, "\n==> Log data will now stream in as it occurs:\n\n")
}

// bannerRows returns the banner's labels and values, omitting values that are unknown before
// startup.
func bannerRows(cfg *config.Config) [][2]string {
	quote := func(text string) string { return "'" + text + "'" }
	segment := ""
	if cfg.Server {
		segment = "<all>"
	}
	rows := [][2]string{
		{"Version", quote(version.Muster)},
		{"Revision", quote(version.Revision())},
	}
	if cfg.NodeID != "" {
		rows = append(rows, [2]string{"Node ID", quote(cfg.NodeID)})
	}
	rows = append(rows,
		[2]string{"Node name", quote(cfg.NodeName)},
		[2]string{"Datacenter", fmt.Sprintf("%s (Segment: %s)", quote(cfg.Datacenter), quote(segment))},
		[2]string{"Server", fmt.Sprintf("%t (Bootstrap: %t)", cfg.Server, cfg.Bootstrap)},
		[2]string{"Client Addr", fmt.Sprintf("[%s] (HTTP: %d, HTTPS: %d, gRPC: %d, gRPC-TLS: %d, DNS: %d)",
			strings.Join(cfg.ClientAddrs, " "), cfg.Ports.HTTP, cfg.Ports.HTTPS, cfg.Ports.GRPC, cfg.Ports.GRPCTLS, cfg.Ports.DNS)},
		[2]string{"Cluster Addr", fmt.Sprintf("%s (LAN: %d, WAN: %d)", cfg.AdvertiseAddr, cfg.Ports.SerfLAN, cfg.Ports.SerfWAN)},
	)
	for _, p := range enabledProtocols(cfg) {
		mode := fmt.Sprintf("TLS: %t", p.TLS)
		if !cfg.Server {
			mode = "relayed to servers"
		}
		rows = append(rows, [2]string{p.title + " Addr", fmt.Sprintf("%v (%s)", p.Addrs, mode)})
	}
	if len(cfg.XDS.Addrs) > 0 {
		rows = append(rows, [2]string{"xDS Addr", fmt.Sprintf("%v (TLS: %t)", cfg.XDS.Addrs, cfg.XDS.TLS)})
	}
	return rows
}

// protocol is the configuration of the etcd or ZooKeeper port.
type protocol struct {
	config.Protocol
	title string
}

func enabledProtocols(c *config.Config) []protocol {
	return slices.DeleteFunc([]protocol{
		{c.Etcd.Protocol, "etcd"},
		{c.ZooKeeper.Protocol, "ZooKeeper"},
	}, func(p protocol) bool { return len(p.Addrs) == 0 })
}
