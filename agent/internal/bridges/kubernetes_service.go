package bridges

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
)

const annotationPrefix = "consul.hashicorp.com/service-"

// Metadata keys that, with the namespace in sourceMeta, record how a Service is published.
const (
	serviceMeta = bridge.ServiceMeta
	portMeta    = "k8s-port" // the name of the Service's port
	drainedMeta = "k8s-weight"
)

var errServiceType = errors.New("only ClusterIP, headless and LoadBalancer Services are published")

// publication holds what the instances of a Service have in common.
type publication struct {
	*bridge.Definition
	template catalog.Service
}

// publicationOf recovers the publication of a registered instance.
func publicationOf(d *bridge.Definition, s *catalog.Service) *publication {
	return &publication{d, catalog.Service{Node: s.Node, Name: s.Name, Port: s.Port, Tags: s.Tags, Weights: s.Weights, Meta: s.Meta}}
}

// parsePublication reads the annotations of a Service. It returns nil if the Service has not opted in.
func parsePublication(d *bridge.Definition, service *object) (*publication, error) {
	annotations, meta := map[string]string{}, map[string]string{}
	var unknown error
	for _, key := range slices.Sorted(maps.Keys(service.Metadata.Annotations)) {
		name, value := strings.TrimPrefix(key, annotationPrefix), service.Metadata.Annotations[key]
		if field, ok := strings.CutPrefix(name, "meta-"); ok {
			if meta[field] = value; len(meta) > maxMeta || len(value) > maxMetaValue {
				unknown = fmt.Errorf("the metadata exceeds the limit of %d values of %d bytes at %.100q", maxMeta, maxMetaValue, key)
			}
		} else if slices.Contains([]string{"sync", "name", "port", "tags", "weight", "ignore"}, name) {
			annotations[name] = strings.TrimSpace(value)
		} else {
			unknown = fmt.Errorf("unknown annotation %.100q", key)
		}
	}
	text, present := annotations["sync"]
	switch sync, err := strconv.ParseBool(text); {
	case !present:
		return nil, unknown
	case err != nil:
		return nil, fmt.Errorf("the annotation service-sync must be \"true\" or \"false\", but is %.32q", text)
	case !sync:
		return nil, nil
	case !slices.Contains([]string{"", "ClusterIP", "LoadBalancer"}, service.Spec.Type):
		return nil, fmt.Errorf("the type is %.32s: %w", service.Spec.Type, errServiceType)
	}
	name, nameErr := catalogName(cmp.Or(annotations["name"], service.Metadata.Name))
	port, portErr := choosePort(service.Spec.Ports, annotations["port"])
	weight, weightErr := parseWeight(annotations["weight"])
	tags := []string{"k8s"}
	for tag := range strings.SplitSeq(annotations["tags"], ",") {
		if tag = strings.TrimSpace(tag); len(tag) > maxText || len(tags) > maxTags {
			return nil, fmt.Errorf("the annotation service-tags exceeds the limit of %d tags of %d bytes", maxTags, maxText)
		} else if tag != "" && !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	if err := cmp.Or(unknown, nameErr, portErr, weightErr); err != nil {
		return nil, err
	}
	meta[sourceMeta], meta[serviceMeta], meta[portMeta] = service.Metadata.Namespace, service.Metadata.Name, port.Name
	if delete(meta, drainedMeta); weight == 0 { // the catalog has no passing weight of 0
		meta[drainedMeta] = "0"
	}
	p := &publication{d, catalog.Service{Node: d.NodeName(), Name: name, Tags: tags, Weights: catalog.Weights{Passing: max(weight, 1), Warning: 1}, Meta: meta}}
	if refusal := state.Prepare(&health.Transaction{Ops: p.instance("192.0.2.1", 1, "", "", "").operations()}); refusal != nil {
		if _, err := refusal.Split(); err != nil {
			return nil, fmt.Errorf("%.*s", maxShownPath, err)
		}
		return nil, fmt.Errorf("%.*s", maxShownPath, refusal.Txn.Errors[0].Text)
	}
	return p, nil
}

func choosePort(ports []port, wanted string) (port, error) {
	for _, p := range ports {
		if wanted == "" || wanted == p.Name || wanted == strconv.Itoa(p.Port) {
			return p, nil
		}
	}
	if wanted == "" {
		return port{}, errors.New("the Service has no port")
	}
	return port{}, fmt.Errorf("the annotation service-port is %.32q, but the Service has no port with that name or number", wanted)
}

// findPort returns the index of the published port, or -1. A recovered publication also knows the port's
// number, which outlasts a change of its name.
func (p *publication) findPort(ports []port) int {
	at := slices.IndexFunc(ports, func(q port) bool { return q.Name == p.template.Meta[portMeta] })
	if at < 0 {
		at = slices.IndexFunc(ports, func(q port) bool { return q.Port == p.template.Port })
	}
	return at
}

// instances returns the instances of a Service with the given EndpointSlices.
func (p *publication) instances(service *object, owned map[string]*object) []*instance {
	found, anyReady := map[string]*instance{}, false
	add := func(address string, port int, zone, subject, down string) {
		host, err := parseHost(address)
		if err != nil || port < 1 || port > catalog.MaxPort || len(zone)+len(subject) > 2*maxText {
			return // the API server validates these
		}
		// An endpoint can be in two slices while it moves between them.
		if in := p.instance(host, port, zone, subject, down); found[in.service.ID] == nil || down == "" {
			found[in.service.ID] = in
		}
	}
	for _, name := range slices.Sorted(maps.Keys(owned)) {
		slice := owned[name]
		at := p.findPort(slice.Ports)
		if at < 0 && len(slice.Ports) == 1 && len(service.Spec.Ports) == 1 { // the port is being renamed
			at = 0
		}
		for _, e := range slice.Endpoints {
			if at < 0 && service.Spec.Type != "LoadBalancer" || len(e.Addresses) == 0 {
				continue
			}
			down, subject := "", "endpoint "+e.Addresses[0]
			if e.Conditions.Terminating {
				down = "terminating"
			} else if e.Conditions.Ready != nil && !*e.Conditions.Ready {
				down = "not ready"
			}
			if anyReady = anyReady || down == ""; e.TargetRef.Name != "" {
				subject = "pod " + e.TargetRef.Name
			}
			if service.Spec.Type != "LoadBalancer" {
				add(e.Addresses[0], slice.Ports[at].Port, e.Zone, subject, down)
			}
		}
	}
	if at := p.findPort(service.Spec.Ports); at >= 0 && service.Spec.Type == "LoadBalancer" {
		down := "without a ready endpoint"
		if anyReady {
			down = ""
		}
		for _, ingress := range service.Status.LoadBalancer.Ingress {
			add(cmp.Or(ingress.IP, ingress.Hostname), service.Spec.Ports[at].Port, "", "the load balancer", down)
		}
	}
	return slices.Collect(maps.Values(found))
}

// instance returns the registration of an address. down is why it is critical, or empty.
func (p *publication) instance(host string, port int, zone, subject, down string) *instance {
	s := p.template
	key := s.Meta[sourceMeta] + "/" + s.Meta[serviceMeta]
	s.ID, s.Address, s.Port = fmt.Sprintf("%s-%.8x", s.Name, sha256.Sum256(fmt.Appendf(nil, "%s %s %d", key, host, port))), host, port
	if zone != "" {
		s.Locality = &catalog.Locality{Zone: zone}
	}
	if s.Meta[drainedMeta] == "0" {
		down = cmp.Or(down, "annotated with weight 0")
	}
	in := &instance{entry: key, path: key, source: s.Meta[sourceMeta], service: s}
	in.setCheck(p.Definition, down == "", fmt.Sprintf("%s of Service %s is %s", subject, key, cmp.Or(down, "ready")))
	return in
}
