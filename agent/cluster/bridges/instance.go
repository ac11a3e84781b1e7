package bridges

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/text/wording"
)

// sourceMeta is the metadata key that records an instance's source. The source is the service name
// as the clients wrote it or, for Kubernetes, the namespace. Only one source can publish instances
// under each catalog name.
const sourceMeta = "bridge-service"

// instance is a catalog registration, with its check, that a bridge derives from a znode, an etcd
// key or a Kubernetes Service.
type instance struct {
	// entry is the name of the znode, etcd key or Kubernetes Service from which the instance comes.
	// path is the same name without any secrets, for display.
	entry, path string
	// source identifies who has published the instance: the service name as the client wrote it, or
	// the Kubernetes namespace. See sourceMeta.
	source  string
	created int64 // the zxid or revision that created the znode or etcd key, or 0
	service catalog.Service
	check   health.Check
}

// translate converts a znode or etcd key to a catalog registration. It returns nil if, in the
// bridge's format, the entry is not a registration.
//
// isListed reports whether the catalog has an instance ID on the bridge's node. Release 0.16 derived
// every ID from the entry's name, and such an instance keeps that ID for as long as its entry exists.
func translate(d *bridge.Definition, e entry, isListed func(id string) bool) (*instance, error) {
	f := formats[d.Format]
	dir := e.path[len(d.Prefix()) : len(e.path)-len(e.name())]
	source, ok := f.service(strings.Trim(dir, "/"), e)
	if !ok {
		return nil, nil
	}
	found, parseErr := f.parse(e)
	name, nameErr := catalogName(source)
	host, hostErr := parseHost(found.host)
	port, portErr := parsePort(found.port)
	weight, weightErr := parseWeight(found.weight)
	tags, tagErr := parseTags(found.tags)
	if err := cmp.Or(parseErr, nameErr, hostErr, portErr, weightErr, tagErr); err != nil {
		return nil, err
	}
	if weight == 0 { // the catalog has no passing weight of 0
		weight, found.down = 1, cmp.Or(found.down, "weight is 0")
	}
	// An entry that belongs to a session or lease often gets a new name when its application
	// restarts. The ID must not depend on that name, because a drain by ID would then end.
	idOf := func(identity string) string {
		return fmt.Sprintf("%s-%.8x", name, sha256.Sum256([]byte(d.Prefix()+dir+cmp.Or(found.stableName, identity))))
	}
	id := idOf(e.name())
	if e.owner != 0 && !isListed(id) {
		id = idOf(net.JoinHostPort(host, strconv.Itoa(port)))
	}
	in := &instance{entry: e.path, path: shownPath(e.path), source: source, service: catalog.Service{
		Node: d.NodeName(), ID: id, Name: name, Tags: tags, Address: host, Port: port,
		Weights: catalog.Weights{Passing: weight, Warning: 1}, Meta: map[string]string{sourceMeta: source},
	}}
	output := describe(d.Format, in.path, e.owner)
	if found.down != "" {
		output = found.down + " in " + output
	}
	in.setCheck(d, found.down == "", output)
	return in, nil
}

func (in *instance) setCheck(d *bridge.Definition, passing bool, output string) {
	s := &in.service
	in.check = health.Check{
		Node: s.Node, ID: "bridge:" + s.ID, Name: "Bridge " + d.Name, Type: bridge.CheckType,
		ServiceID: s.ID, ServiceName: s.Name, ServiceTags: s.Tags, Status: health.Critical, Output: output,
	}
	if passing {
		in.check.Status = health.Passing
	}
}

// describe returns the text for a check's output that names an entry and the lease or session that
// owns it. IDs are formatted as etcd's and ZooKeeper's own tools print them.
func describe(f bridge.Format, path string, owner int64) string {
	switch {
	case f == bridge.GRPC && owner == 0:
		return fmt.Sprintf("etcd key %s, which has no lease", path)
	case f == bridge.GRPC:
		return fmt.Sprintf("etcd key %s, owned by lease %016x", path, owner)
	case owner == 0:
		return fmt.Sprintf("znode %s, which is persistent", path)
	}
	return fmt.Sprintf("znode %s, owned by ZooKeeper session %#x", path, owner)
}

// shownPath returns a path in a form that is safe to display. If the last element is a URL, it
// keeps only the scheme and address, because Dubbo puts passwords and tokens into the other parts.
func shownPath(path string) string {
	name := entry{path: path}.name()
	if scheme, address, _, ok := splitDubboURL(name); ok {
		path = strings.TrimSuffix(path, name) + scheme + "://" + address
	} else if escape := strings.IndexByte(name, '%'); escape >= 0 {
		path = strings.TrimSuffix(path, name[escape:]) + "..."
	}
	return strings.ToValidUTF8(wording.Cut(path, maxShownPath, "..."), "?")
}

// catalogName converts a service's name into one that DNS can resolve.
func catalogName(source string) (string, error) {
	name := strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') {
			return r
		}
		return '-'
	}, strings.ToLower(source))
	switch {
	case source == "":
		return "", errors.New("the entry has no service name below the bridge's path; set the path to the parent of the services")
	case len(source) > maxText:
		return "", fmt.Errorf("the service name has %d bytes; the limit is %d", len(source), maxText)
	case strings.Trim(name, "-") == "" || !utf8.ValidString(source):
		return "", errors.New("the service name must be UTF-8 and contain an ASCII letter or digit")
	case name == catalog.ServerService:
		return "", fmt.Errorf("the service name %q is reserved for the servers", name)
	}
	return name, nil
}

var errBadAddress = errors.New("the address is neither an IP address nor a host name")

func parseHost(host string) (string, error) {
	host = strings.TrimSpace(host)
	ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
	switch ip = ip.WithZone("").Unmap(); {
	case host == "" || ip.IsUnspecified():
		return "", errors.New("the address is missing or is a wildcard")
	case err == nil:
		return ip.String(), nil
	}
	name := strings.TrimSuffix(host, ".")
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 && strings.Trim(name[dot+1:], "0123456789") == "" {
		return "", errBadAddress // no top-level domain is numeric
	}
	for label := range strings.SplitSeq(name, ".") {
		const allowed = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
		if len(host) > maxText || label == "" || len(label) > 63 || strings.Trim(label, allowed) != "" {
			return "", errBadAddress
		}
	}
	return host, nil
}

func parsePort(text string) (int, error) {
	port, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("the port %.16q is not between 1 and %d", text, catalog.MaxPort)
	}
	return int(port), nil
}

// parseWeight parses a weight, which defaults to 1. It rounds up, because a small fraction would
// otherwise become weight 0, which makes the instance critical.
func parseWeight(text string) (int, error) {
	weight, err := strconv.ParseFloat(cmp.Or(strings.TrimSpace(text), "1"), 64)
	if err != nil || weight < 0 || math.IsNaN(weight) {
		return 0, fmt.Errorf("the weight %.16q is not a number, or is negative", text)
	}
	return int(math.Ceil(min(weight, catalog.MaxWeight))), nil
}

func parseTags(values []string) ([]string, error) {
	tags := []string{}
	for _, tag := range values {
		if len(tag) > maxText || !utf8.ValidString(tag) {
			return nil, fmt.Errorf("the group, version or protocol must be at most %d bytes of UTF-8; it has %d bytes", maxText, len(tag))
		}
		if tag != "" && !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	return tags, nil
}
