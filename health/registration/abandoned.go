package registration

import (
	"log/slog"
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// An instance is *abandoned* if its application has stopped without deregistering, and another
// application has registered the same address and port. That is common with containers, whose
// addresses are reused. The old instance's check passes against the new application, so the
// instance would stay in discovery for good.

// Endpoint returns the IP address and port of an instance. It returns the zero value if the instance
// has no port or no IP address of its own.
func Endpoint(s *catalog.Service) netip.AddrPort {
	addr, err := netip.ParseAddr(s.Address)
	if err != nil || s.Port == 0 {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(s.Port))
}

// Occupant is an instance that has the same [Endpoint] as a new instance on its node.
type Occupant struct {
	*catalog.Service
	// LostPort is set if one of the instance's checks has seen that port close, and the instance
	// may be removed for that reason.
	LostPort bool
	// Expires is set if one of its checks has DeregisterCriticalServiceAfter.
	Expires bool
}

// Abandoned returns the occupants that the new instance next replaces. Those are the occupants that
// have lost their port, with three exceptions for applications that have several instances on one
// port:
//
//   - If several instances of one service have lost the port, they differ in something else, as the
//     targets of an exporter or virtual hosts do. They all stay.
//   - If an occupant has the service name of next, the same application has restarted. Its instances
//     of other services stay.
//   - If several services have lost the port, it may belong to a proxy whose services nobody
//     registers again. Only the instances that have asked for their removal are then returned.
func Abandoned(next *catalog.Service, occupants []Occupant) (abandoned []*catalog.Service) {
	isNamesake := func(o Occupant) bool { return catalog.SameName(o.Name, next.Name) }
	hasRestarted := slices.ContainsFunc(occupants, isNamesake)
	for _, o := range occupants {
		sharesPort := func(other Occupant) bool { return other.LostPort && !catalog.SameName(other.Name, o.Name) }
		isSibling := func(other Occupant) bool {
			return other.LostPort && other.ID != o.ID && catalog.SameName(other.Name, o.Name)
		}
		if o.LostPort && !slices.ContainsFunc(occupants, isSibling) && (isNamesake(o) || (!hasRestarted && (o.Expires || !slices.ContainsFunc(occupants, sharesPort)))) {
			abandoned = append(abandoned, o.Service)
		}
	}
	return abandoned
}

// LogAbandoned logs the outcome err of removing the instance old, which next replaces. It logs
// nothing if a concurrent request has removed old first.
func LogAbandoned(logger *slog.Logger, old, next *catalog.Service, err error) {
	switch {
	case err == nil:
		logger.Warn("removed a stopped instance, because another instance has registered its address and port", "service", old.ID, "successor", next.ID)
	case mvcc.CodeOf(err) != mvcc.Unknown:
		logger.Warn("cannot remove a stopped instance whose address and port another instance has registered; deregister it",
			"service", old.ID, "successor", next.ID, "error", err)
	}
}
