package catalog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// NamedPort is one of several ports on which an instance listens.
type NamedPort struct {
	// Name is unique within the instance, without regard to letter case.
	Name string `codec:"Name"`
	Port int    `codec:"Port"`
	// Default marks the port that a client gets if it names none.
	Default bool `codec:"Default"`
}

// Ports lists the named ports of an instance, in the order of their registration.
type Ports []NamedPort

// Default returns the number of the default port, or 0 if there is none.
func (ports Ports) Default() int {
	if i := slices.IndexFunc(ports, func(p NamedPort) bool { return p.Default }); i >= 0 {
		return ports[i].Port
	}
	return 0
}

// Named returns the port with the given name, or the zero value. It ignores letter case.
func (ports Ports) Named(name string) NamedPort {
	if i := slices.IndexFunc(ports, func(p NamedPort) bool { return SameName(p.Name, name) }); i >= 0 {
		return ports[i]
	}
	return NamedPort{}
}

// WithDefault returns a copy of ports in which the default port has the given number.
func (ports Ports) WithDefault(number int) Ports {
	ports = slices.Clone(ports)
	for i := range ports {
		if ports[i].Default {
			ports[i].Port = number
		}
	}
	return ports
}

// String returns the ports in the form "http=8080,grpc=9090".
func (ports Ports) String() string {
	texts := make([]string, len(ports))
	for i, p := range ports {
		texts[i] = p.Name + "=" + strconv.Itoa(p.Port)
	}
	return strings.Join(texts, ",")
}

// PortNamed returns the number of the port with the given name, or 0 if the instance has no such
// port. The empty name selects the default port.
func (s *Service) PortNamed(name string) int {
	if name == "" {
		return s.Port
	}
	return s.Ports.Named(name).Port
}

// WANPortNamed is like [Service.PortNamed], for a client in another datacenter. The tagged address
// "wan" has only one port, which replaces the default port.
func (s *Service) WANPortNamed(name string) int {
	isDefault := name == "" || s.Ports.Named(name).Default
	if wan := s.TaggedAddresses["wan"].Port; isDefault && wan != 0 {
		return wan
	}
	return s.PortNamed(name)
}

// FillPort sets Port to the default port if Port is omitted, so that clients and agents that know
// nothing of named ports still reach the instance. It also turns an empty list of ports into nil.
func (s *Service) FillPort() {
	if len(s.Ports) == 0 {
		s.Ports = nil
	}
	if s.Port == 0 {
		s.Port = s.Ports.Default()
	}
}

// CheckPorts returns an error if the named ports are invalid, or contradict Port or SocketPath.
func (s *Service) CheckPorts() error {
	if len(s.Ports) == 0 {
		return nil
	}
	if len(s.Ports) > MaxPorts {
		return invalid(fmt.Sprintf("Invalid service: %d ports exceed the limit of %d", len(s.Ports), MaxPorts))
	}
	var defaults []string
	for i, p := range s.Ports {
		if fault := p.fault(s.Ports[:i]); fault != "" {
			return invalid(fmt.Sprintf("Invalid service: port %d of Ports, %.80q, %s", i+1, p.Name, fault))
		}
		if p.Default {
			defaults = append(defaults, p.Name)
		}
	}
	switch {
	case len(defaults) == 0:
		return invalid(fmt.Sprintf("Invalid service: exactly one of the Ports, such as %q, must be marked as Default, but none is", s.Ports[0].Name))
	case len(defaults) > 1:
		return invalid(fmt.Sprintf("Invalid service: exactly one of the Ports must be marked as Default, but both %q and %q are", defaults[0], defaults[1]))
	case s.Port != 0 && s.Port != s.Ports.Default():
		return invalid(fmt.Sprintf("Invalid service: Port %d differs from the default port %d (%q) in Ports; omit Port", s.Port, s.Ports.Default(), defaults[0]))
	case s.SocketPath != "":
		return invalid(fmt.Sprintf("Invalid service: a socket path (%s) cannot be combined with named ports", quote(s.SocketPath)))
	}
	return nil
}

// fault completes a sentence about why p is invalid after the earlier ports. It returns "" if p is
// valid.
func (p NamedPort) fault(earlier Ports) string {
	switch {
	case strings.TrimSpace(p.Name) == "":
		return "has no name"
	case len(p.Name) > maxHostLabel:
		return fmt.Sprintf("has a name of %d bytes; the limit is %d", len(p.Name), maxHostLabel)
	case strings.ContainsFunc(p.Name, func(c rune) bool { return !unicode.IsPrint(c) }):
		return "must have a name of printable characters only"
	case earlier.Named(p.Name) != NamedPort{}:
		return "repeats the name of an earlier port"
	case p.Port < 1 || p.Port > MaxPort:
		return fmt.Sprintf("has the number %d, which is not between 1 and %d", p.Port, MaxPort)
	}
	return ""
}
