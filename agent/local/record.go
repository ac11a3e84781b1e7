package local

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
)

// Sources of a persisted definition.
const (
	sourceRemote = "remote"
	sourceLocal  = "local"
)

// serviceRecord is the file format of a persisted instance. It matches the format in Consul's data
// directory, so that Muster and Consul can each read the other's files.
type serviceRecord struct {
	Token                      string
	Service                    serviceJSON
	Source                     string
	LocallyRegisteredAsSidecar bool
}

// serviceJSON is an instance in the format of the node-services endpoint.
type serviceJSON struct {
	Kind              string `json:",omitempty"`
	ID                string
	Service           string
	Tags              []string
	Address           string
	TaggedAddresses   map[string]catalog.ServiceAddress `json:",omitempty"`
	Meta              map[string]string
	Port              int
	Ports             catalog.Ports `json:",omitempty"`
	SocketPath        string        `json:",omitempty"`
	Weights           catalog.Weights
	EnableTagOverride bool
	Locality          *catalog.Locality `json:",omitempty"`
	Proxy             json.RawMessage   `json:",omitempty"`
	Connect           connectJSON
}

// proxy returns the proxy definition of the service. Consul stores a Proxy object with only empty
// values for every ordinary service; for such an object, proxy returns nil.
func (s *serviceJSON) proxy() []byte {
	var fields map[string]json.RawMessage
	if s.Kind != "" || json.Unmarshal(s.Proxy, &fields) != nil {
		return s.Proxy
	}
	for _, value := range fields {
		if text := string(value); text != `""` && text != "{}" && text != "null" {
			return s.Proxy
		}
	}
	return nil
}

type connectJSON struct {
	Native bool `json:",omitempty"`
}

// checkRecord is the file format of a persisted check.
type checkRecord struct {
	Check   checkJSON
	ChkType *definitionJSON // nil for maintenance mode, as Consul writes it
	Token   string
	Source  string
}

// checkJSON holds the catalog fields of a check, which complement its definition.
type checkJSON struct {
	Node        string
	CheckID     string
	Name        string
	Status      health.Status
	Notes       string
	Output      string
	ServiceID   string
	ServiceName string
	ServiceTags []string
	Type        string
	Interval    string
	Timeout     string
}

// definitionJSON describes how a check is run. Durations are in nanoseconds. Newer fields are
// omitted if empty, because an older Consul drops a check with an unknown field.
type definitionJSON struct {
	CheckID                        string
	Name                           string
	Status                         health.Status
	Notes                          string
	ScriptArgs                     []string
	HTTP                           string
	Header                         map[string][]string
	Method                         string
	Body                           string
	DisableRedirects               bool   `json:",omitempty"`
	ExpectStatus                   []int  `json:",omitempty"`
	ExpectBody                     string `json:",omitempty"`
	TCP                            string
	TCPUseTLS                      bool   `json:",omitempty"`
	UDP                            string `json:",omitempty"`
	GRPC                           string
	GRPCUseTLS                     bool
	H2PING                         string `json:",omitempty"`
	H2PingUseTLS                   bool   `json:",omitempty"`
	DockerContainerID              string
	Shell                          string
	OSService                      string `json:",omitempty"`
	AliasNode                      string
	AliasService                   string
	TLSServerName                  string `json:",omitempty"`
	TLSSkipVerify                  bool
	Interval                       span
	Timeout                        span
	TTL                            span
	SuccessBeforePassing           int
	FailuresBeforeWarning          int `json:",omitempty"`
	FailuresBeforeCritical         int
	DeregisterCriticalServiceAfter span
	OutputMaxSize                  int
}

// urlGuard returns a prefix for the persisted URL of an HTTP check that sets ExpectStatus or
// ExpectBody, and "" for other checks. The prefix protects against a downgrade: releases up to 0.6
// ignore both fields, and would pass a check that should fail. With the prefix, the URL has a
// scheme that those releases cannot request. They report the check as critical, with the prefix in
// its output.
func (d *definitionJSON) urlGuard() string {
	if len(d.ExpectStatus) == 0 && d.ExpectBody == "" {
		return ""
	}
	return "needs-a-newer-muster+"
}

// stateRecord is the file format of a check's last result. Expires is the Unix time in seconds at
// which the result of a TTL check expires, and zero for other checks. Boot is the host's [bootID]
// at the time of the result.
type stateRecord struct {
	CheckID string
	Output  string
	Status  health.Status
	Expires int64
	Boot    string `json:",omitempty"`
	// Heartbeat is set if the agent that wrote this record also updated the [heartbeatFile].
	// Releases up to 0.11 do not update that file, so after a downgrade an old heartbeat does not
	// mean that the agent was down.
	Heartbeat bool `json:",omitempty"`
	// Unlisted is set for a TTL check's healthy status that has not reached the catalog yet. A
	// failure in the catalog is then older than this record.
	Unlisted bool `json:",omitempty"`
	// ServiceID and Identity let the agent match the record to its check after the check's ID has
	// changed. Releases up to 0.12 neither write nor read them.
	ServiceID string                `json:",omitempty"`
	Identity  registration.Identity `json:",omitzero"`
}

// predates reports whether the result is known to be from before the host's boot with the given ID.
// It returns false for a record without a boot ID, so that an upgrade takes no instance out of
// discovery. Release 0.10 recorded a boot ID only for TTL checks, and earlier releases recorded
// none.
func (r *stateRecord) predates(boot string) bool {
	return r.Boot != "" && boot != "" && r.Boot != boot
}

// expired reports whether a TTL check would have become critical since this result was recorded.
func (r *stateRecord) expired(now int64) bool {
	return r.Status != health.Critical && r.Expires != 0 && r.Expires <= now
}

// span is a duration that is encoded in nanoseconds and can also be decoded from a string.
type span time.Duration

// UnmarshalJSON accepts a number of nanoseconds or a string such as "10s".
func (s *span) UnmarshalJSON(data []byte) error {
	if len(data) > 0 && data[0] == '"' {
		var text string
		if err := json.Unmarshal(data, &text); err != nil {
			return err
		}
		if text == "" {
			*s = 0
			return nil
		}
		d, err := time.ParseDuration(text)
		*s = span(d)
		return err
	}
	return json.Unmarshal(data, (*time.Duration)(s))
}

func newServiceRecord(s *catalog.Service, token string) serviceRecord {
	return serviceRecord{
		Token:  token,
		Source: sourceRemote,
		Service: serviceJSON{
			Kind: s.Kind, ID: s.ID, Service: s.Name, Tags: s.Tags, Address: s.Address,
			TaggedAddresses: s.TaggedAddresses, Meta: s.Meta, Port: s.Port, Ports: s.Ports, SocketPath: s.SocketPath,
			Weights: s.Weights, EnableTagOverride: s.EnableTagOverride, Locality: s.Locality,
			Proxy: s.Proxy, Connect: connectJSON{s.Native},
		},
	}
}

// registration converts the record to a registration without checks.
func (r *serviceRecord) registration() check.Registration {
	s := &r.Service
	return check.Registration{Token: r.Token, Service: catalog.Service{
		Kind: s.Kind, ID: s.ID, Name: s.Service, Tags: s.Tags, Address: s.Address,
		TaggedAddresses: s.TaggedAddresses, Meta: s.Meta, Port: s.Port, Ports: s.Ports, SocketPath: s.SocketPath,
		Weights: s.Weights, EnableTagOverride: s.EnableTagOverride, Locality: s.Locality,
		Proxy: s.proxy(), Native: s.Connect.Native,
	}}
}

func newCheckRecord(row *health.Check, d *check.Definition) checkRecord {
	r := checkRecord{
		Token:  d.Token,
		Source: sourceRemote,
		Check: checkJSON{
			Node: row.Node, CheckID: row.ID, Name: row.Name, Status: row.Status, Notes: row.Notes,
			Output: row.Output, ServiceID: row.ServiceID, ServiceName: row.ServiceName,
			ServiceTags: row.ServiceTags, Type: row.Type, Interval: row.Interval, Timeout: row.Timeout,
		},
		ChkType: &definitionJSON{
			CheckID: d.ID, Name: d.Name, Status: d.Status, Notes: d.Notes, ScriptArgs: d.ScriptArgs,
			HTTP: d.HTTP, Header: d.Header, Method: d.Method, Body: d.Body, DisableRedirects: d.DisableRedirects,
			ExpectStatus: d.ExpectStatus, ExpectBody: d.ExpectBody,
			TCP: d.TCP, TCPUseTLS: d.TCPUseTLS, UDP: d.UDP, GRPC: d.GRPC, GRPCUseTLS: d.GRPCUseTLS,
			H2PING: d.H2PING, H2PingUseTLS: d.H2PingUseTLS, DockerContainerID: d.DockerContainerID,
			Shell: d.Shell, OSService: d.OSService, AliasNode: d.AliasNode, AliasService: d.AliasService,
			TLSServerName: d.TLSServerName, TLSSkipVerify: d.TLSSkipVerify,
			Interval: span(d.Interval), Timeout: span(d.Timeout), TTL: span(d.TTL),
			SuccessBeforePassing: d.SuccessBeforePassing, FailuresBeforeWarning: d.FailuresBeforeWarning,
			FailuresBeforeCritical:         d.FailuresBeforeCritical,
			DeregisterCriticalServiceAfter: span(d.DeregisterCriticalServiceAfter),
			OutputMaxSize:                  d.OutputMaxSize,
		},
	}
	r.ChkType.HTTP = r.ChkType.urlGuard() + d.HTTP
	if row.Type == check.Maintenance {
		r.ChkType = nil
	}
	return r
}

// definition converts the record to the check definition that was registered.
func (r *checkRecord) definition() check.Definition {
	c, d := &r.Check, cmp.Or(r.ChkType, new(definitionJSON))
	return check.Definition{
		ID: c.CheckID, Name: c.Name, Notes: c.Notes, ServiceID: c.ServiceID, Token: r.Token, Status: d.Status,
		ScriptArgs: d.ScriptArgs,
		HTTP:       strings.TrimPrefix(d.HTTP, d.urlGuard()), Header: d.Header, Method: d.Method, Body: d.Body, DisableRedirects: d.DisableRedirects,
		ExpectStatus: d.ExpectStatus, ExpectBody: d.ExpectBody,
		TCP: d.TCP, TCPUseTLS: d.TCPUseTLS, UDP: d.UDP, GRPC: d.GRPC, GRPCUseTLS: d.GRPCUseTLS,
		H2PING: d.H2PING, H2PingUseTLS: d.H2PingUseTLS, DockerContainerID: d.DockerContainerID,
		Shell: d.Shell, OSService: d.OSService, AliasNode: d.AliasNode, AliasService: d.AliasService,
		TLSServerName: d.TLSServerName, TLSSkipVerify: d.TLSSkipVerify,
		Interval: time.Duration(d.Interval), Timeout: time.Duration(d.Timeout), TTL: time.Duration(d.TTL),
		SuccessBeforePassing: d.SuccessBeforePassing, FailuresBeforeWarning: d.FailuresBeforeWarning,
		FailuresBeforeCritical:         d.FailuresBeforeCritical,
		DeregisterCriticalServiceAfter: time.Duration(d.DeregisterCriticalServiceAfter),
		OutputMaxSize:                  d.OutputMaxSize,
	}
}

// decodeService parses a service definition file.
func decodeService(content []byte) (*serviceRecord, error) {
	var r serviceRecord
	if err := json.Unmarshal(content, &r); err != nil {
		return nil, err
	}
	if r.Service.ID == "" {
		return nil, fmt.Errorf("missing service ID")
	}
	return &r, nil
}

// decodeCheck parses a check definition file.
func decodeCheck(content []byte) (*checkRecord, error) {
	var r checkRecord
	if err := json.Unmarshal(content, &r); err != nil {
		return nil, err
	}
	if r.Check.CheckID == "" {
		return nil, fmt.Errorf("missing check ID")
	}
	return &r, nil
}

// decodeState parses a check state file.
func decodeState(content []byte) (*stateRecord, error) {
	var r stateRecord
	if err := json.Unmarshal(content, &r); err != nil {
		return nil, err
	}
	if r.CheckID == "" {
		return nil, fmt.Errorf("missing check ID")
	}
	return &r, nil
}
