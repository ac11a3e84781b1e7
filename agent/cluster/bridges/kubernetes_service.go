package bridges

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
)

const annotationPrefix = "consul.hashicorp.com/service-"

// These instance metadata keys record the settings with which a Service is published. The Service's
// namespace is stored under sourceMeta.
const (
	serviceMeta = bridge.ServiceMeta
	portMeta    = "k8s-port" // the name of the Service's port
	drainedMeta = "k8s-weight"
)

var errServiceType = errors.New("only ClusterIP, headless and LoadBalancer Services are published")

// publication holds the settings with which a Kubernetes Service is published, such as its catalog
// name, tags and port. All instances of the Service share them.
type publication struct {
	*bridge.Definition
	claim bridge.Claim
}

// parsePublication reads the annotations of a Service. It returns nil if the Service has not opted in.
func parsePublication(d *bridge.Definition, service *object) (*publication, error) {
	annotations, meta := map[string]string{}, map[string]string{}
	var unknown error
	for _, key := range slices.Sorted(maps.Keys(service.Metadata.Annotations)) {
		name, value := strings.TrimPrefix(key, annotationPrefix), service.Metadata.Annotations[key]
		if field, ok := strings.CutPrefix(name, "meta-"); ok {
			meta[field] = value
			if len(meta) > maxMeta || len(value) > maxMetaValue {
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
	name, nameErr := publishedName(cmp.Or(annotations["name"], service.Metadata.Name))
	port, fixed, portErr := choosePort(service, annotations["port"])
	weight, weightErr := parseWeight(annotations["weight"])
	tags := []string{"k8s"}
	for tag := range splitTags(annotations["tags"]) {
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
	p := &publication{d, bridge.Claim{
		Bridge: d.Name, Service: service.key(), Name: name, Tags: tags, Meta: meta, Weight: max(weight, 1), Port: port.Port, FixedPort: fixed,
	}}
	if refusal := state.Prepare(&health.Transaction{Ops: p.instance(address{host: "192.0.2.1", port: 1}).operations()}); refusal != nil {
		if _, err := refusal.Split(); err != nil {
			return nil, fmt.Errorf("%.*s", maxShownPath, err)
		}
		return nil, fmt.Errorf("%.*s", maxShownPath, refusal.Txn.Errors[0].Text)
	}
	return p, nil
}

// publishedName validates the name under which a Service is published, and converts it to lower
// case. Unlike [catalogName], it replaces no characters, because the name may have to match a
// service that runs outside Kubernetes.
func publishedName(name string) (string, error) {
	if _, err := catalogName(name); err != nil {
		return "", err
	}
	if name = strings.ToLower(name); strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
		return "", fmt.Errorf("the annotation service-name is %.64q, but may have only letters, digits, hyphens, underscores and dots", name)
	}
	return name, nil
}

// splitTags splits a list at its commas. A backslash before a comma makes it part of the tag.
func splitTags(list string) iter.Seq[string] {
	return func(yield func(string) bool) {
		var tag strings.Builder
		for part := range strings.SplitSeq(list, ",") {
			start, escaped := strings.CutSuffix(part, `\`)
			if tag.WriteString(start); escaped {
				tag.WriteByte(',')
				continue
			}
			if !yield(tag.String()) {
				return
			}
			tag.Reset()
		}
		if last := tag.String(); last != "" { // the list ends in a backslash, which stays literal
			yield(last[:len(last)-1] + `\`)
		}
	}
}

// choosePort returns the Service port that the service-port annotation selects. The result has the
// port's name and, if known, the number to publish.
//
// A numeric annotation is matched first against the container's port, and then against the
// Service's port. A number that matches neither is published unchanged, and fixed is then true.
func choosePort(service *object, wanted string) (chosen port, fixed bool, err error) {
	ports, balancer := service.Spec.Ports, service.Spec.Type == "LoadBalancer"
	published := func(p port) string {
		if balancer {
			return strconv.Itoa(p.Port)
		}
		return string(p.TargetPort)
	}
	for _, matches := range []func(port) bool{
		func(p port) bool { return wanted == "" || wanted == p.Name },
		func(p port) bool { return wanted == published(p) },
		func(p port) bool { return wanted == strconv.Itoa(p.Port) || wanted == string(p.TargetPort) },
	} {
		if at := slices.IndexFunc(ports, matches); at >= 0 {
			number, _ := strconv.Atoi(published(ports[at])) // zero for a named target port
			return port{Name: ports[at].Name, Port: number}, false, nil
		}
	}
	if number, err := parsePort(wanted); err == nil && !balancer {
		return port{Port: number}, true, nil
	}
	if wanted == "" {
		return port{}, false, errors.New("the Service has no port")
	}
	return port{}, false, fmt.Errorf("the annotation service-port is %.32q, but the Service has no port with that name or number", wanted)
}

// findPort returns the number of the published port among ports, or zero. It looks for the port by
// name, and then by the number in the claim, so that it still finds a port that was renamed.
func (p *publication) findPort(ports []port) int {
	if p.claim.FixedPort {
		return p.claim.Port
	}
	at := slices.IndexFunc(ports, func(q port) bool { return q.Name == p.claim.Meta[portMeta] })
	if at < 0 {
		at = slices.IndexFunc(ports, func(q port) bool { return q.Port == p.claim.Port })
	}
	if at < 0 {
		return 0
	}
	return ports[at].Port
}

// address is the network address of a pod or a load balancer.
type address struct {
	host string
	port int
	// ipv6 is the second address of a dual-stack pod or load balancer, whose host is then its IPv4 address.
	ipv6 string
	// pod identifies the pod, and subject names it in the check's output. down is the reason why
	// the instance is critical, or empty.
	pod, subject, zone, down string
}

// instances returns the instances of a Service with the given EndpointSlices.
func (p *publication) instances(service *object, owned map[string]*object) (all []*instance) {
	balancer := service.Spec.Type == "LoadBalancer"
	var found []address
	anyReady := false
	for _, name := range slices.Sorted(maps.Keys(owned)) {
		slice := owned[name]
		port := p.findPort(slice.Ports)
		if port == 0 && len(slice.Ports) == 1 && len(service.Spec.Ports) == 1 { // the only port is being renamed, so use it anyway
			port = slice.Ports[0].Port
		}
		for _, e := range slice.Endpoints {
			if len(e.Addresses) == 0 {
				continue
			}
			a := address{host: e.Addresses[0], port: port, pod: cmp.Or(e.TargetRef.UID, e.TargetRef.Name), subject: "endpoint " + e.Addresses[0], zone: e.Zone}
			if e.Conditions.Terminating {
				a.down = "terminating"
			} else if e.Conditions.Ready != nil && !*e.Conditions.Ready {
				a.down = "not ready"
			}
			if anyReady = anyReady || a.down == ""; e.TargetRef.Name != "" {
				a.subject = "pod " + e.TargetRef.Name
			}
			if !balancer {
				found = append(found, a)
			}
		}
	}
	if balancer {
		a := address{port: p.findPort(service.Spec.Ports), pod: "balancer", subject: "the load balancer"}
		if !anyReady {
			a.down = "without a ready endpoint"
		}
		for _, ingress := range service.Status.LoadBalancer.Ingress {
			a.host = cmp.Or(ingress.IP, ingress.Hostname)
			found = append(found, a)
		}
	}
	for _, a := range joinFamilies(distinct(found)) {
		all = append(all, p.instance(a))
	}
	return all
}

// distinct returns the valid addresses without duplicates. An endpoint can be in two EndpointSlices
// while it moves between them. It then counts as ready if either slice says so.
func distinct(found []address) (out []address) {
	at := map[address]int{}
	for _, a := range found {
		var err error
		a.host, err = parseHost(a.host)
		if err != nil || a.port < 1 || a.port > catalog.MaxPort || len(a.zone)+len(a.subject) > 2*maxText {
			continue // not expected: the API server validates these fields
		}
		key := address{host: a.host, port: a.port}
		if i, ok := at[key]; !ok {
			at[key], out = len(out), append(out, a)
		} else if a.down == "" {
			out[i] = a
		}
	}
	return out
}

// joinFamilies merges the IPv4 and the IPv6 address of each dual-stack pod into one address. The
// merged address is down if either of the two is down.
func joinFamilies(all []address) []address {
	byPod := map[address][]*address{}
	for i, a := range all {
		if key := (address{pod: a.pod, port: a.port}); a.pod != "" {
			byPod[key] = append(byPod[key], &all[i])
		}
	}
	for _, pair := range byPod {
		if len(pair) != 2 {
			continue
		}
		v4, v6 := pair[0], pair[1]
		if strings.Contains(v4.host, ":") {
			v4, v6 = v6, v4
		}
		if ip, _ := netip.ParseAddr(v4.host); ip.Is4() && strings.Contains(v6.host, ":") {
			v4.ipv6, v4.down, v6.host = v6.host, cmp.Or(v4.down, v6.down), ""
		}
	}
	return slices.DeleteFunc(all, func(a address) bool { return a.host == "" })
}

// instance returns the catalog registration for one address of the published Service.
func (p *publication) instance(a address) *instance {
	c := &p.claim
	s := catalog.Service{
		Node: p.NodeName(), ID: fmt.Sprintf("%s-%.8x", c.Name, sha256.Sum256(fmt.Appendf(nil, "%s %s %d", c.Service, a.host, a.port))),
		Name: c.Name, Tags: c.Tags, Meta: c.Meta, Weights: catalog.Weights{Passing: c.Weight, Warning: 1}, Address: a.host, Port: a.port,
	}
	if a.ipv6 != "" {
		s.TaggedAddresses = map[string]catalog.ServiceAddress{"lan_ipv4": {Address: a.host, Port: a.port}, "lan_ipv6": {Address: a.ipv6, Port: a.port}}
	}
	if a.zone != "" {
		s.Locality = &catalog.Locality{Zone: a.zone}
	}
	if c.Meta[drainedMeta] == "0" {
		a.down = cmp.Or(a.down, "annotated with weight 0")
	}
	in := &instance{entry: c.Service, path: c.Service, source: c.Meta[sourceMeta], service: s}
	in.setCheck(p.Definition, a.down == "", fmt.Sprintf("%s of Service %s is %s", a.subject, c.Service, cmp.Or(a.down, "ready")))
	return in
}
