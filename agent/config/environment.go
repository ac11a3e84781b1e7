package config

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/muster-sd/muster/agent/incident"
)

// The variables that deployments written for Consul's container image set. That image has an
// entry point script for them. Muster's default image has no shell, so the agent applies them.
const (
	envLocalConfig     = "CONSUL_LOCAL_CONFIG"
	envBindInterface   = "CONSUL_BIND_INTERFACE"
	envClientInterface = "CONSUL_CLIENT_INTERFACE"
)

// envImageRoot is set by Muster's container image.
const envImageRoot = "MUSTER_IMAGE_ROOT"

// environment holds the values of those variables.
type environment struct {
	localConfig, bindInterface, clientInterface string
	image                                       image
	restartSignal                               string
}

func readEnvironment() environment {
	return environment{os.Getenv(envLocalConfig), os.Getenv(envBindInterface), os.Getenv(envClientInterface), image(os.Getenv(envImageRoot)), os.Getenv(envRestartSignal)}
}

// interfaceSettings returns the addresses that the interface variables select. They override
// a wildcard address in flags, such as the image's default -client=0.0.0.0, but not a specific
// one.
func (e environment) interfaceSettings(flags File, h host, errs *problems) File {
	out := File{}
	for _, v := range []struct{ variable, name, path string }{
		{envBindInterface, e.bindInterface, "bind_addr"},
		{envClientInterface, e.clientInterface, "client_addr"},
	} {
		if v.name == "" {
			continue
		}
		pos := Pos{File: v.variable}
		flag, _ := flags[v.path].value.(string)
		if !slices.Contains([]string{"", "0.0.0.0", "::", "[::]"}, flag) {
			errs.warnAs(incident.ConfigIgnored, pos, "ignored because %v is set", flags[v.path].pos)
			continue
		}
		ip, err := h.interfaceAddress(v.name)
		if err != nil {
			errs.add(pos, "cannot use the network interface %q: %v", v.name, err)
			continue
		}
		value := ip.String()
		if v.variable == envClientInterface && !ip.IsLoopback() {
			value += " 127.0.0.1" // for the image's health check and commands in the container
		}
		out[v.path] = setting{pos: pos, written: v.path, value: value}
	}
	return out
}

// interfaceAddress returns the first IPv4 address of an interface, or else its first global
// IPv6 address.
func interfaceAddress(name string) (netip.Addr, error) {
	var found netip.Addr
	i, err := net.InterfaceByName(name)
	if err != nil {
		return found, err
	}
	addresses, err := i.Addrs()
	if err != nil {
		return found, err
	}
	for _, a := range addresses {
		prefix, _ := netip.ParsePrefix(a.String())
		switch ip := prefix.Addr().Unmap(); {
		case ip.Is4():
			return ip, nil
		case ip.IsGlobalUnicast():
			found = cmp.Or(found, ip)
		}
	}
	if !found.IsValid() {
		return found, errors.New("it has no usable IP address")
	}
	return found, nil
}
