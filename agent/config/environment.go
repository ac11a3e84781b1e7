package config

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// Environment variables that deployments written for Consul's container image set. That image
// applies them in an entry point script. Muster's default image has no shell, so the agent applies
// them itself. Deployments often enable ACLs through CONSUL_LOCAL_CONFIG, so ignoring that variable
// could start an unprotected agent.
const (
	envLocalConfig     = "CONSUL_LOCAL_CONFIG"
	envBindInterface   = "CONSUL_BIND_INTERFACE"
	envClientInterface = "CONSUL_CLIENT_INTERFACE"
)

// envImageRoot names the variable with which Muster's container image tells the agent that it runs
// in that image. See [image].
//
// The image uses a variable rather than an entry point script, because a variable also applies to a
// container that replaces the entry point.
const envImageRoot = "MUSTER_IMAGE_ROOT"

// environment holds the values of the environment variables that affect the configuration.
type environment struct {
	localConfig, bindInterface, clientInterface string
	image                                       image
	restartSignal                               string
	// names lists all variables, without their values, which can be secrets. It is empty outside the
	// image.
	names []string
}

func readEnvironment() environment {
	e := environment{
		localConfig: os.Getenv(envLocalConfig), bindInterface: os.Getenv(envBindInterface), clientInterface: os.Getenv(envClientInterface),
		image: image(os.Getenv(envImageRoot)), restartSignal: os.Getenv(envRestartSignal),
	}
	if e.image == "" {
		return e
	}
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		e.names = append(e.names, name)
	}
	return e
}

// interfaceSettings returns the bind_addr and client_addr settings that CONSUL_BIND_INTERFACE and
// CONSUL_CLIENT_INTERFACE select. The variables override a flag with a wildcard address, such as
// the image's default -client=0.0.0.0, but not a flag with a specific address.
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
			// The image's health check and commands run in the container connect to loopback.
			value += " 127.0.0.1"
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
