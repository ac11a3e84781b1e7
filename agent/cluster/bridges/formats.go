package bridges

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/muster-sd/muster/catalog/bridge"
)

// endpoint holds the unvalidated fields that a format's parser extracts from a znode or etcd key.
type endpoint struct {
	host, port string
	weight     string // empty for the default
	tags       []string
	down       string // why the instance is critical, or empty
	// stableName, if set, is used instead of the entry's name to derive the instance ID. Formats
	// set it if the entry's name changes whenever the instance restarts.
	stableName string
}

// format describes how one client framework, such as Curator or Dubbo, stores its service
// registrations.
type format struct {
	// service returns the name of the service that e belongs to. dir is e's directory, relative to
	// the bridge's path. ok is false if e is not a registration.
	service func(dir string, e entry) (name string, ok bool)
	parse   func(e entry) (endpoint, error)
}

var formats = map[bridge.Format]format{
	bridge.Curator:   {curatorService, parseCurator},
	bridge.Dubbo:     {dubboService, parseDubbo},
	bridge.Serverset: {serversetService, parseServerset},
	bridge.GRPC:      {func(dir string, _ entry) (string, bool) { return dir, true }, parseGRPC},
}

// curatorService uses the directory as the service name. It ignores the empty parent znode that
// remains after a service's last instance is gone.
func curatorService(dir string, e entry) (string, bool) {
	return dir, e.owner != 0 || (dir != "" && len(e.data) > 0)
}

// parseCurator parses a registration of Curator's service discovery. The payload can have any JSON
// type. Spring's instance_status is case-insensitive, and a blank value means that the instance is
// up. The format was checked against Curator 5.4 and the source of Spring Cloud ZooKeeper.
func parseCurator(e entry) (endpoint, error) {
	var v struct {
		Address       string
		Port, SSLPort scalar
		Enabled       scalar
		Payload       json.RawMessage
	}
	if err := decode(e.data, &v); err != nil {
		return endpoint{}, err
	}
	var payload struct {
		Weight   scalar
		Metadata struct {
			Weight scalar
			Status string `json:"instance_status"`
		}
	}
	_ = json.Unmarshal(v.Payload, &payload)                    // the payload may have any JSON type
	hasPort := v.Port != "" && v.Port != "0" && v.Port != "-1" // Druid writes -1 for a disabled port
	if !hasPort && v.SSLPort != "" {
		v.Port = v.SSLPort
	}
	out := endpoint{host: v.Address, port: string(v.Port), weight: string(cmp.Or(payload.Metadata.Weight, payload.Weight))}
	switch status := payload.Metadata.Status; {
	case v.Enabled == "false":
		out.down = "enabled is false"
	case strings.TrimSpace(status) != "" && !strings.EqualFold(status, "UP"):
		out.down = fmt.Sprintf("instance_status is %.32q", status)
	}
	return out, nil
}

// dubboService takes the service name from the interface name in a provider's path. Dubbo
// URL-escapes that name, like the provider's URL.
func dubboService(dir string, _ entry) (string, bool) {
	name, ok := strings.CutSuffix("/"+dir, "/providers")
	name = strings.TrimPrefix(name, "/")
	if unescaped, err := url.QueryUnescape(name); err == nil {
		name = unescaped
	}
	return name, ok
}

// splitDubboURL parses the name of a provider's znode, and drops the user and password. It does
// not use url.Parse, because Dubbo escapes only the URL as a whole.
func splitDubboURL(name string) (scheme, address, query string, ok bool) {
	text, _ := url.QueryUnescape(name) // empty after an error
	text, query, _ = strings.Cut(text, "?")
	scheme, text, ok = strings.Cut(text, "://")
	address, _, _ = strings.Cut(text[strings.LastIndexByte(text, '@')+1:], "/")
	return scheme, address, query, ok
}

// parseDubbo parses the URL of a Dubbo provider. The parameter "disabled" takes precedence over
// "enabled". The format was checked against the source of Dubbo's ZooKeeper registry.
func parseDubbo(e entry) (endpoint, error) {
	scheme, address, query, ok := splitDubboURL(e.name())
	colon := strings.LastIndexByte(address, ':') // an IPv6 address may lack brackets
	if !ok || colon < 0 {
		return endpoint{}, errors.New("the name is not an escaped URL with a host and port")
	}
	parameters := map[string]string{}
	for pair := range strings.SplitSeq(query, "&") {
		key, value, _ := strings.Cut(pair, "=")
		parameters[key] = value
	}
	// dubbo-go writes the weight 0 if none is configured, and its consumers call such a provider.
	if parameters["weight"] == "0" && strings.HasPrefix(parameters["release"], "dubbo-golang-") {
		delete(parameters, "weight")
	}
	get := func(key string) string { return cmp.Or(parameters[key], parameters["default."+key]) }
	out := endpoint{
		host: address[:colon], port: address[colon+1:],
		weight: cmp.Or(get("weight"), "100"), tags: []string{get("group"), get("version"), scheme},
		stableName: fmt.Sprintf("%q", []string{scheme, address, get("group"), get("version")}),
	}
	switch disabled := get("disabled"); {
	case strings.EqualFold(disabled, "true"):
		out.down = "disabled is true"
	case disabled == "" && strings.EqualFold(get("enabled"), "false"):
		out.down = "enabled is false"
	}
	return out, nil
}

func serversetService(dir string, e entry) (string, bool) {
	return dir, strings.HasPrefix(e.name(), "member_")
}

// parseServerset parses a member of a Finagle serverset. An instance without a status is not alive.
// The format was checked against the source of Finagle's serverset2.
func parseServerset(e entry) (endpoint, error) {
	var v struct {
		ServiceEndpoint struct {
			Host string
			Port scalar
		}
		Status string
		Weight scalar
	}
	err := decode(e.data, &v)
	out := endpoint{host: v.ServiceEndpoint.Host, port: string(v.ServiceEndpoint.Port), weight: string(v.Weight)}
	if v.Status != "ALIVE" {
		out.down = fmt.Sprintf("status is %.32q", v.Status)
	}
	return out, err
}

// parseGRPC parses an endpoint that etcd's endpoints manager has stored, as of etcd 3.7. The field
// Metadata can have any JSON type, and the field Op is ignored.
func parseGRPC(e entry) (endpoint, error) {
	var v struct {
		Addr     string
		Metadata json.RawMessage
	}
	if err := decode(e.data, &v); err != nil {
		return endpoint{}, err
	}
	host, port, err := net.SplitHostPort(v.Addr)
	if err != nil {
		return endpoint{}, errors.New("the field Addr is not HOST:PORT")
	}
	var metadata struct{ Weight scalar }
	_ = json.Unmarshal(v.Metadata, &metadata) // the metadata may have any JSON type
	return endpoint{host: host, port: port, weight: string(metadata.Weight)}, nil
}

// scalar is the text of a JSON value, without the quotes of a string. Null is empty.
type scalar string

func (s *scalar) UnmarshalJSON(data []byte) error {
	if json.Unmarshal(data, (*string)(s)) != nil {
		*s = scalar(data)
	}
	return nil
}

// decode parses a JSON object. Its errors do not quote the data, because they appear in the
// bridge's status, whose readers may lack permission to see the data.
func decode(data []byte, v any) error {
	err := json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), v)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		return fmt.Errorf("the field %.64s has the wrong JSON type", wrong.Field)
	}
	if err != nil {
		return errors.New("the data is not a JSON object in UTF-8")
	}
	return nil
}
