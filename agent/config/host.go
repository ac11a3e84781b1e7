package config

import (
	"net"
	"net/netip"
	"os"
	"os/user"

	sockaddr "github.com/hashicorp/go-sockaddr/template"
)

// host gives access to the facts about the machine that resolving a configuration needs. Tests
// replace its functions.
type host struct {
	name func() (string, error)
	// addresses returns the IP addresses of all network interfaces that are up, except loopback
	// interfaces.
	addresses func() ([]netip.Addr, error)
	// interfaceAddress returns the address of a network interface.
	interfaceAddress func(name string) (netip.Addr, error)
	// expand evaluates a go-sockaddr template.
	expand func(string) (string, error)
	// openFiles returns the process's limit of open files, and whether the limit is known.
	openFiles func() (uint64, bool)
	// hasUser and hasGroup report whether a user or group with the given name or numeric ID exists.
	hasUser, hasGroup func(string) bool
	// starts is true if an agent is about to start on this host. It is false when files are only
	// validated, which must also work on a machine without a network.
	starts bool
}

func thisHost() host {
	return host{name: os.Hostname, addresses: interfaceAddresses, interfaceAddress: interfaceAddress, expand: sockaddr.Parse, openFiles: openFiles, hasUser: hasUser, hasGroup: hasGroup, starts: true}
}

func hasUser(text string) bool {
	_, byName := user.Lookup(text)
	_, byID := user.LookupId(text)
	return byName == nil || byID == nil
}

func hasGroup(text string) bool {
	_, byName := user.LookupGroup(text)
	_, byID := user.LookupGroupId(text)
	return byName == nil || byID == nil
}

func interfaceAddresses() ([]netip.Addr, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var found []netip.Addr
	for _, i := range interfaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagLoopback != 0 {
			continue
		}
		addresses, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addresses {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil {
				found = append(found, prefix.Addr().Unmap())
			}
		}
	}
	return found, nil
}

// FileLimit returns how many files the process may have open, or zero if that is unknown.
func FileLimit() uint64 {
	limit, _ := openFiles()
	return limit
}
