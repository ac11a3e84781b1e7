package health

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
)

// losses collects the tags and named ports that a service loses through a drain. It begins with
// those of the drained instances, and [losses.keep] removes those that other instances have. The
// keys of the maps are in lower case. The result only causes warnings, and never rejects a drain.
type losses struct {
	tags  map[string]string
	ports map[string]*portLoss
}

type portLoss struct {
	name string
	// hadPercentage is set if a drained instance with the port matches a percentage rule.
	// keptWithoutPercentage is set if a remaining instance that matches no such rule has the port.
	hadPercentage, keptWithoutPercentage bool
}

// taken returns the tags and ports of the service's instances that are available now and that the
// change drains.
func (d *drainCount) taken(service string, p *TrafficPolicy) losses {
	l := losses{map[string]string{}, map[string]*portLoss{}}
	for _, s := range d.catalog.ServicesOn(service, d.target.Node) {
		if g, excluded := d.before(s, fold(s.Node), p); g < warning || excluded || !d.target.Selects(s) || !d.drained(s) {
			continue
		}
		for _, tag := range s.Tags {
			l.tags[fold(tag)] = tag
		}
		for _, port := range s.Ports {
			key := fold(port.Name)
			if l.ports[key] == nil {
				l.ports[key] = &portLoss{name: port.Name}
			}
			l.ports[key].hadPercentage = l.ports[key].hadPercentage || p.shareOf(s) > 0
		}
	}
	return l
}

// keep records that an instance stays available.
func (l losses) keep(s *catalog.Service, p *TrafficPolicy) {
	for i := 0; len(l.tags) > 0 && i < len(s.Tags); i++ {
		delete(l.tags, fold(s.Tags[i]))
	}
	for i := 0; len(l.ports) > 0 && i < len(s.Ports); i++ {
		switch key := fold(s.Ports[i].Name); {
		case l.ports[key] == nil:
		case p.shareOf(s) > 0:
			delete(l.ports, key)
		default:
			l.ports[key].keptWithoutPercentage = true
		}
	}
}

// portNames returns the sorted names of the lost ports. hasStandbys says whether the percentage
// rules still get all traffic, so that the other instances are standbys. A port that an active
// instance had, and that only standbys keep, is lost too.
func (l losses) portNames(hasStandbys bool) (names []string) {
	for _, port := range l.ports {
		if !port.keptWithoutPercentage || (hasStandbys && port.hadPercentage) {
			names = append(names, port.name)
		}
	}
	slices.Sort(names)
	return names
}
