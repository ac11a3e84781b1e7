package containers

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// hostNetwork is the name of the Docker network of containers that use the host's own interfaces.
const hostNetwork = "host"

// foreignError says why the agent cannot reach a container. The agent registers no instance for
// such a container, not even a critical one, because the container may belong to another Compose
// project with its own agent.
type foreignError string

func (e foreignError) Error() string { return string(e) }

func isForeign(err error) bool {
	_, ok := errors.AsType[foreignError](err)
	return ok
}

const (
	errNoSharedNetwork foreignError = "it shares no network with the agent; connect both to one, or set the label " +
		labelNetwork + " if the agent has a route to it"
	errOtherProject foreignError = "it is on a network of another Compose project; " +
		"if it is meant for this agent, connect the agent to that network"
	errHostNetwork     foreignError = "it shares no network with the agent; run the agent on the host's network too"
	errBorrowedNetwork foreignError = "it uses the network of another container; " +
		"move the labels to that container, and set " + labelPort
)

// host describes how the agent itself is connected to Docker's networks.
type host struct {
	node      netip.Addr   // the agent's advertised address
	addresses []netip.Addr // the addresses of the agent's interfaces
	// networks names the Docker networks of the agent's own container. It is empty if the agent
	// uses the host's interfaces.
	networks []string
	project  string // Compose project of the agent's container, if any
	podman   bool   // set if the engine is Podman instead of Docker
}

// endpoint holds the Docker network and the addresses at which a container's instance can be
// reached.
type endpoint struct {
	network string
	// checked is the container's own address, to which the health check connects. published is the
	// address that discovery returns. They differ for a port that Docker publishes on the host,
	// which is unsuitable for the check because it can accept connections while the application is
	// down.
	checked, published netip.AddrPort
}

// locate returns the endpoint of a port of a running container.
func (h host) locate(in *inspection, port uint16) (endpoint, error) {
	networks := in.NetworkSettings.Networks
	if _, ok := networks[hostNetwork]; ok {
		if len(h.networks) > 0 {
			return endpoint{}, errHostNetwork
		}
		at := netip.AddrPortFrom(h.node, port)
		return endpoint{hostNetwork, at, at}, nil
	}
	if strings.HasPrefix(in.HostConfig.NetworkMode, "container:") {
		return endpoint{}, errBorrowedNetwork
	}
	if in.Config.Labels[labelNetwork] != "" {
		if h.isInOtherProject(in) {
			return endpoint{}, errOtherProject
		}
		return in.onChosenNetwork(port)
	}
	published := h.publishedAt(in.NetworkSettings.Ports[fmt.Sprintf("%d/tcp", port)])
	var shared []string
	for _, name := range slices.Sorted(maps.Keys(networks)) {
		n := networks[name]
		if published.IsValid() && slices.Contains(h.addresses, n.Gateway) {
			return endpoint{name, netip.AddrPortFrom(n.IPAddress, port), published}, nil
		}
		if slices.ContainsFunc(h.addresses, netip.PrefixFrom(n.IPAddress, n.IPPrefixLen).Contains) {
			shared = append(shared, name)
		}
	}
	switch len(shared) {
	case 0:
		if h.isInOtherProject(in) {
			return endpoint{}, errOtherProject
		}
		return endpoint{}, errNoSharedNetwork
	case 1:
		return in.onNetwork(shared[0], port), nil
	}
	return endpoint{}, fmt.Errorf("the label %s is required, because the container shares the networks %q with the agent", labelNetwork, shared)
}

// publishedAt returns the address of the first port binding that other hosts can reach, or the zero
// value if there is none.
func (h host) publishedAt(bindings []binding) netip.AddrPort {
	for _, b := range bindings {
		ip, _ := netip.ParseAddr(b.HostIP) // empty means all addresses
		if !ip.IsValid() || (ip.IsUnspecified() && ip.Is4() == h.node.Is4()) {
			ip = h.node
		}
		port, err := strconv.ParseUint(b.HostPort, 10, 16)
		if err == nil && !ip.IsUnspecified() && !ip.IsLoopback() && !h.node.IsLoopback() {
			return netip.AddrPortFrom(ip, uint16(port))
		}
	}
	return netip.AddrPort{}
}

// wouldReach reports whether the agent could probably reach a stopped container if it were running.
// It decides by the names of the container's networks, because a stopped container has no addresses
// for [host.locate] to use.
func (h host) wouldReach(in *inspection) bool {
	if h.isInOtherProject(in) {
		return false
	}
	for name := range in.NetworkSettings.Networks {
		chosen := in.Config.Labels[labelNetwork] != "" && name != hostNetwork
		if chosen || slices.Contains(h.networks, name) || (len(h.networks) == 0 && name != "none") {
			return true
		}
	}
	return false
}

// isInOtherProject reports whether a container is reachable only on networks that another Compose
// project has created for itself. Docker isolates those networks from the agent's container. For
// any other network, the agent may have a route.
func (h host) isInOtherProject(in *inspection) bool {
	project := in.Config.Labels[composeProject]
	if h.project == "" || project == "" || project == h.project {
		return false
	}
	mayReach := func(name string) bool {
		return !strings.HasPrefix(name, project+"_") || slices.Contains(h.networks, name)
	}
	if name := in.chosenNetwork(); name != "" {
		return !mayReach(name)
	}
	return !slices.ContainsFunc(slices.Collect(maps.Keys(in.NetworkSettings.Networks)), mayReach)
}

// chosenNetwork returns the full name of the container's network that the label muster.network
// selects, or "" if there is none. The label may omit the prefix that Compose adds for the project.
func (in *inspection) chosenNetwork() string {
	chosen := in.Config.Labels[labelNetwork]
	for _, name := range []string{chosen, in.Config.Labels[composeProject] + "_" + chosen} {
		if _, ok := in.NetworkSettings.Networks[name]; ok {
			return name
		}
	}
	return ""
}

func (in *inspection) onChosenNetwork(port uint16) (endpoint, error) {
	chosen, networks := in.Config.Labels[labelNetwork], in.NetworkSettings.Networks
	if name := in.chosenNetwork(); networks[name].IPAddress.IsValid() {
		return in.onNetwork(name, port), nil
	}
	return endpoint{}, badLabel(labelNetwork, chosen, fmt.Sprintf("an IPv4 network among %q", slices.Sorted(maps.Keys(networks))))
}

func (in *inspection) onNetwork(name string, port uint16) endpoint {
	at := netip.AddrPortFrom(in.NetworkSettings.Networks[name].IPAddress, port)
	return endpoint{name, at, at}
}
