package agentcmd

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/backoff"
)

// announceReady waits until settled is closed, and then prints the addresses of an agent in
// development mode. It does nothing for other agents, or if the log is in JSON.
func announceReady(ctx context.Context, w io.Writer, settled <-chan struct{}, cfg *config.Config, program string) {
	if !cfg.Dev || cfg.LogJSON {
		return
	}
	select {
	case <-ctx.Done():
		return
	case <-settled:
	}
	if backoff.Sleep(ctx, readyPause) {
		_, _ = io.WriteString(w, readyText(cfg, program)) // in one write, so that no log message splits it
	}
}

// readyText returns the message for a development agent that is ready. It lists one address for
// each enabled API, and suggests commands to try next.
func readyText(cfg *config.Config, program string) string {
	var rows [][]string
	add := func(name string, addrs []string) {
		if len(addrs) > 0 {
			rows = append(rows, []string{"    " + name, connectable(addrs[0])})
		}
	}
	base := apiAddress(cfg)
	if cfg.UIPath != "" && strings.HasPrefix(base, "http") {
		rows = append(rows, []string{"    Web UI", base + cfg.UIPath})
	}
	if base != "" {
		rows = append(rows, []string{"    HTTP API", base})
	}
	add("DNS", cfg.DNSAddrs)
	for _, p := range enabledProtocols(cfg) {
		add(p.title, p.Addrs)
	}
	add("xDS", cfg.XDS.Addrs)

	var text strings.Builder
	text.WriteString("\n==> The development agent is ready. Ctrl-C stops it.\n\n")
	cli.PrintTable(&text, rows, cli.TableGap)
	if base != "" {
		to := " -http-addr=" + base
		if base == "http://127.0.0.1:8500" {
			to = ""
		}
		fmt.Fprintf(&text, "\n    Next, register a service and look it up in another terminal:\n\n"+
			"    %[1]s services register%[2]s -name=hello -port=8080\n    %[1]s dns%[2]s hello.service.%[3]s\n",
			program, to, strings.TrimSuffix(cfg.Domain, "."))
	}
	return text.String() + "\n"
}

// apiAddress returns the URL of the HTTP API, or "" if it is disabled.
func apiAddress(cfg *config.Config) string {
	scheme, addrs := "http://", cfg.HTTPAddrs
	if len(addrs) == 0 {
		scheme, addrs = "https://", cfg.HTTPSAddrs
	}
	for _, addr := range addrs {
		if !strings.HasPrefix(addr, "unix://") {
			return scheme + connectable(addr)
		}
	}
	if len(addrs) == 0 {
		return ""
	}
	return addrs[0]
}

// connectable replaces a wildcard listen address with the loopback address.
func connectable(addr string) string {
	switch host, port, _ := net.SplitHostPort(addr); host {
	case "0.0.0.0":
		return net.JoinHostPort("127.0.0.1", port)
	case "::":
		return net.JoinHostPort("::1", port)
	}
	return addr
}
