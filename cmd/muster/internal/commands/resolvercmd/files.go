package resolvercmd

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

const (
	unitName   = "muster-resolver.service"
	unitPath   = "/etc/systemd/system/" + unitName
	stubPath   = "/etc/systemd/resolved.conf.d/muster-docker.conf"
	dockerPath = "/etc/docker/daemon.json"

	// linkAddress is the address of the interface muster0. It is in a range that is never routed
	// (RFC 5737) and that an agent never advertises by default, unlike private and link-local
	// addresses.
	//
	// The interface needs an address, because systemd-resolved ignores an interface without one.
	// Containers can reach this address from any bridge network, whatever that network's subnet is.
	linkAddress = "198.51.100.53"

	header   = "# Written by \"muster setup resolver\". Remove it with \"muster setup resolver -undo\".\n"
	stubFile = header + "[Resolve]\nDNSStubListenerExtra=" + linkAddress + "\n"
)

func unitFile(agent, domain string) string {
	return header + `[Unit]
Description=Forwarding of .` + domain + ` names to Muster
Wants=systemd-resolved.service
After=systemd-resolved.service
Before=network-online.target docker.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link add muster0 up type dummy
ExecStart=ip address add ` + linkAddress + `/32 dev muster0
ExecStart=resolvectl domain muster0 ~` + domain + `
ExecStart=resolvectl default-route muster0 no
ExecStart=resolvectl dnssec muster0 no
ExecStart=resolvectl dnsovertls muster0 no
ExecStart=resolvectl dns muster0 ` + agent + `
ExecStopPost=-ip link delete muster0

[Install]
WantedBy=multi-user.target
`
}

// dockerFile returns Docker's configuration old with linkAddress added as a DNS server if use is
// true, or removed if use is false.
func dockerFile(old string, use bool) (string, error) {
	if !use && !strings.Contains(old, linkAddress) {
		return old, nil
	}
	settings, servers, err := parseDockerFile(old)
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot parse %s: %w", dockerPath, err)
	case use == slices.Contains(servers, linkAddress):
		return old, nil
	case use && len(servers) > 0:
		return "", fmt.Errorf(`%s sets "dns" to %q; move these servers to DNS= in /etc/systemd/resolved.conf, remove the key, and try again`, dockerPath, servers)
	case use:
		servers = []string{linkAddress}
	default:
		servers = slices.DeleteFunc(servers, func(server string) bool { return server == linkAddress })
	}
	delete(settings, "dns")
	if len(servers) > 0 {
		settings["dns"], _ = json.Marshal(servers) // cannot fail for strings
	}
	if len(settings) == 0 {
		return "", nil
	}
	text, err := json.MarshalIndent(settings, "", "  ")
	return string(text) + "\n", err
}

func parseDockerFile(text string) (settings map[string]json.RawMessage, servers []string, err error) {
	if strings.TrimSpace(text) != "" {
		err = json.Unmarshal([]byte(text), &settings)
	}
	if settings == nil {
		settings = map[string]json.RawMessage{}
	}
	if list, ok := settings["dns"]; ok && err == nil {
		err = json.Unmarshal(list, &servers)
	}
	return settings, servers, err
}
