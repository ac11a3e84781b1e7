package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/incident"
)

// definitions converts the service and check blocks into registrations and check definitions. A
// service replaces an earlier service with the same ID. A check replaces an earlier check with the
// same ID if both belong to the same service.
func (r *resolver) definitions() {
	r.warnRemoteExecution()
	services := value[[]record](r, "services")
	newest := make(map[string]int, len(services))
	places := make([]Pos, 0, len(services))
	r.out.Services = slices.Grow(r.out.Services, len(services))
	ids, replaced := checkIDs{}, map[int]bool{}
	for _, s := range services {
		reg := s.registration(r.errs)
		if reg == nil {
			continue
		}
		r.out.Warnings = append(r.out.Warnings, s.meshWarnings(r.errs)...)
		r.out.Warnings = append(r.out.Warnings, s.checkWarnings(reg, r.errs)...)
		id := reg.Service.ID
		if id == catalog.ServerService {
			pos, remedy := s.at("service.id"), "choose another id"
			if get[string](s, "service.id") == "" {
				pos, remedy = s.at("service.name"), "the ID defaults to the name, so choose another name"
			}
			r.errs.add(pos, "service ID %q is reserved for the servers of the cluster; %s", id, remedy)
		}
		if i, twice := newest[id]; twice {
			r.warnAs(incident.ConfigBroken, s.pos, "service %q replaces the one with the same ID at %v", id, places[i])
			ids.forget(&r.out.Services[i])
			replaced[i] = true
		} else {
			r.warnInvalidDNSName(s.pos, reg.Service.Name)
		}
		r.warnUnreachableAddresses(s, &reg.Service)
		newest[id] = len(places)
		r.out.Services, places = append(r.out.Services, *reg), append(places, s.pos)
		for i, c := range s.checks() {
			r.runnable(c, &reg.Checks[i])
			r.newCheckID(ids, c, &reg.Checks[i])
		}
	}
	last := r.out.Services[:0]
	for i, reg := range r.out.Services {
		if !replaced[i] {
			last = append(last, reg)
		}
	}
	r.out.Services = last
	r.nodeChecks(ids, newest)
	r.warnAliasChecks(newest)
	if n := len(r.out.Services); n > MaxServices {
		r.errs.append(fmt.Errorf("%d services exceed the limit of %d per agent", n, MaxServices))
	}
	if n := len(ids); n > MaxChecks {
		r.errs.append(fmt.Errorf("%d checks exceed the limit of %d per agent", n, MaxChecks))
	}
}

// warnRemoteExecution warns if the settings let any HTTP client run programs on this machine,
// through either script checks or remote execution.
func (r *resolver) warnRemoteExecution() {
	if r.out.EnableScriptChecks && len(r.out.HTTPAllowWriteFrom) == 0 {
		r.note("enable_script_checks", " = true without http_config.allow_write_http_from lets any HTTP client run programs on this machine: first move the script checks that were registered over HTTP into files, and then set enable_local_script_checks instead")
	}
	if r.out.RemoteExec && !r.out.ACL.Enabled {
		r.note("disable_remote_exec", " = false without acl.enabled lets any HTTP client of any agent run programs on this machine")
	}
}

// checkIDs maps the ID of each check seen so far to the location of its definition.
type checkIDs map[string]checkPlace

// checkPlace holds the position of a check's definition, and the ID of the check's service.
type checkPlace struct {
	pos     Pos
	service string
}

// forget removes the checks of a service that is replaced.
func (ids checkIDs) forget(reg *check.Registration) {
	for _, d := range reg.Checks {
		if ids[d.ID].service == reg.Service.ID {
			delete(ids, d.ID)
		}
	}
}

// newCheckID records a check's ID in ids, and warns if an earlier check has the same ID. Duplicates
// within one service block have already been rejected by [record.registration].
func (r *resolver) newCheckID(ids checkIDs, s record, d *check.Definition) {
	if before, twice := ids[d.ID]; twice && before.service != d.ServiceID {
		r.warn(s.pos, "check %q has the same ID as the one at %v, so the agent renames one of them, and only one can receive TTL reports: give each check its own id", d.ID, before.pos)
	} else if twice {
		r.warnAs(incident.ConfigBroken, s.pos, "check %q replaces the one with the same ID at %v", d.ID, before.pos)
	}
	ids[d.ID] = checkPlace{s.pos, d.ServiceID}
}

// runnable records an error if this agent cannot run the check d: its ID is reserved, script checks
// are disabled, or this platform lacks its type. It also warns about mistakes in the definition.
func (r *resolver) runnable(s record, d *check.Definition) {
	name := shorten(d.ID)
	if d.ID == health.SerfHealth || d.ID == health.NodeMaintenance || strings.HasPrefix(d.ID, health.ServiceMaintenancePrefix) {
		r.errs.add(s.at("check.id", "check.name"), "check ID %q is reserved", name)
	}
	if d.RunsCommand() && r.partial {
		r.warn(s.at("check.args"), "check %q: the agent needs enable_local_script_checks = true to run this script check", name)
	} else if d.RunsCommand() && !r.out.EnableLocalScripts {
		r.errs.add(s.at("check.args"), "check %q: script checks are disabled: set enable_local_script_checks = true to allow them in configuration files", name)
	}
	if err := check.Available(d.Kind()); err != nil {
		r.errs.add(s.pos, "check %q: %v", name, err)
	}
	r.ignoredKeys(s, d)
	r.target(s, d)
	r.localTarget(s, d)
}

// ignoredKeys warns about the keys of a check that have no effect, or whose values are raised to a minimum.
func (r *resolver) ignoredKeys(s record, d *check.Definition) {
	name, kind := shorten(d.ID), d.Kind()
	if given := get[string](s, "check.status"); given != "" && given != string(d.Status) {
		r.warnAs(incident.ConfigIgnored, s.at("check.status"), "check %q: check.status = %q is not passing, warning or critical, so the check starts as critical", name, shorten(given))
	}
	for _, of := range kindKeys {
		if v, ok := s.values[of.path]; ok && of.kind != kind && !v.inert(table.paths[of.path].key) && !of.alsoUsedBy(kind) {
			r.warnAs(incident.ConfigIgnored, v.pos, "check %q: %s has no effect on a check of type %s", name, of.path, kind)
		}
	}
	if v, ok := s.values["check.interval"]; ok && d.Interval > 0 && d.Interval < check.MinInterval {
		r.warn(v.pos, "check %q: check.interval = %v is less than %v, so it runs every %v", name, d.Interval, check.MinInterval, check.MinInterval)
	}
	if v, ok := s.values["check.deregister_critical_service_after"]; ok && d.DeregisterCriticalServiceAfter > 0 && d.ServiceID == "" {
		r.warnAs(incident.ConfigIgnored, v.pos, "check %q: check.deregister_critical_service_after has no effect, because the check belongs to no service", name)
	} else if ok && d.DeregisterCriticalServiceAfter > 0 && d.DeregisterCriticalServiceAfter < check.MinDeregisterAfter {
		r.warn(v.pos, "check %q: check.deregister_critical_service_after = %v is less than %v, so the service is removed after %v", name, d.DeregisterCriticalServiceAfter, check.MinDeregisterAfter, check.MinDeregisterAfter)
	}
	if kind == check.TTL || kind == check.Alias {
		for _, path := range []string{"check.success_before_passing", "check.failures_before_warning", "check.failures_before_critical"} {
			if v, ok := s.values[path]; ok && v.value != 0 {
				r.warnAs(incident.ConfigIgnored, v.pos, "check %q: %s has no effect on a check of type %s", name, path, kind)
			}
		}
	}
}

// kindKeys lists the keys that select the type of a check.
var kindKeys = []kindKey{
	{"check.ttl", check.TTL}, {"check.http", check.HTTP}, {"check.tcp", check.TCP}, {"check.udp", check.UDP}, {"check.grpc", check.GRPC},
	{"check.docker_container_id", check.Docker}, {"check.args", check.Script}, {"check.h2ping", check.H2Ping}, {"check.os_service", check.OSService},
}

// kindKey pairs the path of a key with the check type that the key selects.
type kindKey struct{ path, kind string }

// alsoUsedBy reports whether a check of the given type uses the key k, although k normally selects
// another type. The only case is args in a Docker check.
func (k kindKey) alsoUsedBy(kind string) bool { return k.path == "check.args" && kind == check.Docker }

// warnInvalidDNSName warns if a service's name is not a valid DNS label.
func (r *resolver) warnInvalidDNSName(pos Pos, name string) {
	if !isLabel(name) {
		r.warnAs(incident.ConfigBroken, pos, "service %q: the name is not a valid DNS label (at most %d letters, digits and -), so the service cannot be found in DNS", shorten(name), MaxLabel)
	}
}

// nodeChecks resolves the checks that are defined outside service blocks. ids holds the checks
// found inside service blocks, and the keys of services are the IDs of all configured services.
func (r *resolver) nodeChecks(ids checkIDs, services map[string]int) {
	first := map[[2]string]int{}
	for _, s := range value[[]record](r, "checks") {
		d, err := s.topLevelCheck()
		if err != nil {
			r.errs.append(err)
			continue
		}
		r.runnable(s, d)
		r.out.Warnings = append(r.out.Warnings, s.methodWarnings(d, r.errs)...)
		r.newCheckID(ids, s, d)
		if _, known := services[d.ServiceID]; d.ServiceID != "" && !known {
			r.warn(s.at("check.service_id"), "check %q: no service in this configuration has the ID %q, so a client must have registered it before the agent starts", shorten(d.ID), shorten(d.ServiceID))
		}
		key := [2]string{d.ID, d.ServiceID}
		if i, twice := first[key]; twice {
			r.out.Checks[i] = *d
			continue
		}
		first[key] = len(r.out.Checks)
		r.out.Checks = append(r.out.Checks, *d)
	}
}

// topLevelCheck converts the record of a check outside any service block into a validated,
// normalized definition.
func (s record) topLevelCheck() (*check.Definition, error) {
	const unnamed = "a check requires an id or a name"
	d, err := s.check(unnamed)
	if err != nil {
		return nil, err
	}
	if d.ID == "" && d.Name == "" {
		return nil, positionError{s.pos, unnamed}
	}
	d.Normalize()
	d.Name = cmp.Or(d.Name, d.ID)
	return d, nil
}

// get returns the value of the key path in a record, or the zero value if the key is not set. It
// panics if path is not in the key table.
func get[V any](s record, path string) V {
	if table.paths[path] == nil {
		panic("no such key: " + path)
	}
	v, _ := s.values[path].value.(V)
	return v
}

// at returns the source position of the first of paths that is set in the record. If none is set,
// it returns the position of the record itself.
func (s record) at(paths ...string) Pos {
	for _, path := range paths {
		if v, ok := s.values[path]; ok {
			return v.pos
		}
	}
	return s.pos
}

// checks returns the records of the checks of a service, in their order.
func (s record) checks() []record {
	return slices.Concat(get[[]record](s, "service.checks"), get[[]record](s, "service.check"))
}

// registration converts the record of a service into a validated registration. If the service is
// invalid, it adds the errors to errs and returns nil.
func (s record) registration(errs *problems) *check.Registration {
	reg := &check.Registration{Token: get[string](s, "service.token"), Service: catalog.Service{
		ID:                get[string](s, "service.id"),
		Name:              get[string](s, "service.name"),
		Kind:              get[string](s, "service.kind"),
		Tags:              get[[]string](s, "service.tags"),
		Address:           get[string](s, "service.address"),
		Port:              get[int](s, "service.port"),
		Ports:             s.ports(),
		SocketPath:        get[string](s, "service.socket_path"),
		Meta:              get[map[string]string](s, "service.meta"),
		EnableTagOverride: get[bool](s, "service.enable_tag_override"),
		Native:            get[bool](s, "service.connect.native"),
		Weights:           s.weights(),
		TaggedAddresses:   s.taggedAddresses(),
	}}
	region, zone := get[string](s, "service.locality.region"), get[string](s, "service.locality.zone")
	if region != "" || zone != "" {
		reg.Service.Locality = &catalog.Locality{Region: region, Zone: zone}
	}
	fine := true
	fail := func(pos Pos, err error) {
		fine = false
		errs.add(pos, "service %q: %v", shorten(reg.Service.Name), err)
	}
	if proxy := get[*node](s, "service.proxy"); proxy != nil {
		text, err := json.Marshal(proxy.plain())
		if err != nil {
			fail(proxy.pos, fmt.Errorf("proxy: %w", err))
		}
		reg.Service.Proxy = text
	}
	if err := check.ValidateWeights(reg.Service.Weights); err != nil {
		fail(s.at("service.weights.passing", "service.weights.warning"), fmt.Errorf("weights: %w", err))
	}
	if ip, err := netip.ParseAddr(reg.Service.Address); err == nil && ip.IsUnspecified() {
		fail(s.at("service.address"),
			fmt.Errorf("Invalid service address: clients cannot connect to %s; omit address to use that of the node", ip))
	}
	if pos, err := metaFault(s.values["service.meta"]); err != nil {
		fail(pos, fmt.Errorf("Invalid Service Meta: %w", err))
	}
	for i, c := range s.checks() {
		d, err := c.check(fmt.Sprintf("check %d of service %q", i+1, shorten(reg.Service.Name)))
		if err != nil {
			fine = false
			errs.append(err)
			continue
		}
		reg.Checks = append(reg.Checks, *d)
	}
	if !fine {
		return nil
	}
	if err := reg.Validate(); err != nil {
		fail(s.serviceErrorPos(*reg), err)
		return nil
	}
	reg.Normalize()
	if i := duplicateCheckIndex(reg.Checks); i >= 0 {
		fail(s.checks()[i].at("check.id"), fmt.Errorf("two checks have the ID %q", shorten(reg.Checks[i].ID)))
		return nil
	}
	return reg
}

// duplicateCheckIndex returns the index of the first check that repeats an earlier check's ID, or
// -1.
func duplicateCheckIndex(checks []check.Definition) int {
	seen := map[string]bool{}
	for i, c := range checks {
		if seen[c.ID] {
			return i
		}
		seen[c.ID] = true
	}
	return -1
}

// weights returns the service's passing and warning weights. Each defaults to 1.
func (s record) weights() catalog.Weights {
	w := catalog.Weights{Passing: 1, Warning: 1}
	if v, ok := s.values["service.weights.passing"]; ok {
		w.Passing = v.value.(int)
	}
	if v, ok := s.values["service.weights.warning"]; ok {
		w.Warning = v.value.(int)
	}
	return w
}

func (s record) ports() (ports catalog.Ports) {
	for _, p := range get[[]record](s, "service.ports") {
		ports = append(ports, catalog.NamedPort{
			Name: get[string](p, "service.ports.name"), Port: get[int](p, "service.ports.port"), Default: get[bool](p, "service.ports.default"),
		})
	}
	return ports
}

func (s record) taggedAddresses() map[string]catalog.ServiceAddress {
	var out map[string]catalog.ServiceAddress
	for name, a := range get[map[string]record](s, "service.tagged_addresses") {
		if out == nil {
			out = map[string]catalog.ServiceAddress{}
		}
		out[name] = catalog.ServiceAddress{
			Address: get[string](a, "service.tagged_addresses.address"),
			Port:    get[int](a, "service.tagged_addresses.port"),
		}
	}
	return out
}

// meshWarnings returns a warning for each service mesh key that the service sets, since such keys
// have no effect.
func (s record) meshWarnings(errs *problems) []string {
	var texts []string
	for _, path := range slices.Sorted(maps.Keys(s.values)) {
		v, key := s.values[path], table.paths[path].key
		if key.Support == Mesh && !v.inert(key) {
			note := cmp.Or(key.Note, "the service mesh is not supported")
			texts = append(texts, errs.classify(incident.ConfigIgnored, fmt.Sprintf("%v: %s has no effect: %s", v.pos, v.written, note)))
		}
	}
	return texts
}

// serviceWarnings returns those warnings about a service and its checks that do not depend on the
// agent's settings or host.
func (s record) serviceWarnings(reg *check.Registration) []string {
	errs := &problems{}
	r := &resolver{errs: errs, out: &Config{Warnings: slices.Concat(s.meshWarnings(errs), s.checkWarnings(reg, errs))}}
	r.warnInvalidDNSName(s.pos, reg.Service.Name)
	r.warnUnreachableAddresses(s, &reg.Service)
	for i, c := range s.checks() {
		r.ignoredKeys(c, &reg.Checks[i])
		r.target(c, &reg.Checks[i])
	}
	return r.out.Warnings
}

// checkWarnings returns warnings about an ignored service_id or a suspicious HTTP method in the
// service's checks. They do not depend on the agent's settings or host.
func (s record) checkWarnings(reg *check.Registration, errs *problems) []string {
	var texts []string
	for i, c := range s.checks() {
		d := &reg.Checks[i]
		if id := get[string](c, "check.service_id"); id != "" && id != d.ServiceID {
			texts = append(texts, errs.classify(incident.ConfigIgnored, fmt.Sprintf("%v: check %q: check.service_id = %q has no effect, because the check is inside the service %q",
				c.at("check.service_id"), shorten(d.ID), shorten(id), shorten(d.ServiceID))))
		}
		texts = append(texts, c.methodWarnings(d, errs)...)
	}
	return texts
}

// methodWarnings returns a warning if the check's HTTP method is probably a mistake.
func (s record) methodWarnings(d *check.Definition, errs *problems) []string {
	if fault := d.MethodFault(); fault != "" {
		return []string{errs.classify(incident.ConfigBroken, fmt.Sprintf("%v: check %q: check.method %s", s.at("check.method"), shorten(d.ID), fault))}
	}
	return nil
}

// check converts the record of a check into a validated definition. Errors identify the check by
// its ID or name, or by the text unnamed if it has neither.
func (s record) check(unnamed string) (*check.Definition, error) {
	d := &check.Definition{
		ID:                             get[string](s, "check.id"),
		Name:                           get[string](s, "check.name"),
		Notes:                          get[string](s, "check.notes"),
		ServiceID:                      get[string](s, "check.service_id"),
		Status:                         health.Status(get[string](s, "check.status")),
		Token:                          get[string](s, "check.token"),
		ScriptArgs:                     get[[]string](s, "check.args"),
		HTTP:                           get[string](s, "check.http"),
		Method:                         get[string](s, "check.method"),
		Header:                         get[map[string][]string](s, "check.header"),
		Body:                           get[string](s, "check.body"),
		DisableRedirects:               get[bool](s, "check.disable_redirects"),
		ExpectStatus:                   get[[]int](s, "check.expect_status"),
		ExpectBody:                     get[string](s, "check.expect_body"),
		TCP:                            get[string](s, "check.tcp"),
		TCPUseTLS:                      get[bool](s, "check.tcp_use_tls"),
		UDP:                            get[string](s, "check.udp"),
		GRPC:                           get[string](s, "check.grpc"),
		GRPCUseTLS:                     get[bool](s, "check.grpc_use_tls"),
		H2PING:                         get[string](s, "check.h2ping"),
		H2PingUseTLS:                   get[bool](s, "check.h2ping_use_tls"),
		DockerContainerID:              get[string](s, "check.docker_container_id"),
		Shell:                          get[string](s, "check.shell"),
		OSService:                      get[string](s, "check.os_service"),
		AliasNode:                      get[string](s, "check.alias_node"),
		AliasService:                   get[string](s, "check.alias_service"),
		TTL:                            get[time.Duration](s, "check.ttl"),
		Interval:                       get[time.Duration](s, "check.interval"),
		Timeout:                        get[time.Duration](s, "check.timeout"),
		TLSServerName:                  get[string](s, "check.tls_server_name"),
		TLSSkipVerify:                  get[bool](s, "check.tls_skip_verify"),
		SuccessBeforePassing:           get[int](s, "check.success_before_passing"),
		FailuresBeforeWarning:          get[int](s, "check.failures_before_warning"),
		FailuresBeforeCritical:         get[int](s, "check.failures_before_critical"),
		DeregisterCriticalServiceAfter: get[time.Duration](s, "check.deregister_critical_service_after"),
		OutputMaxSize:                  get[int](s, "check.output_max_size"),
	}
	if _, ok := s.values["check.h2ping_use_tls"]; !ok {
		d.H2PingUseTLS = d.H2PING != ""
	}
	if _, ok := s.values["check.failures_before_warning"]; !ok {
		d.FailuresBeforeWarning = d.FailuresBeforeCritical
	}
	name := unnamed
	if given := cmp.Or(d.ID, d.Name); given != "" {
		name = fmt.Sprintf("check %q", shorten(given))
	}
	fault := func(pos Pos, err error) error { return positionError{pos, fmt.Sprintf("%s: %v", name, err)} }
	if err := d.Validate(); err != nil {
		return nil, fault(s.errorPos(d), fmt.Errorf("%w%s", err, missing(d)))
	}
	if kind := d.Kind(); !check.Supported(kind) {
		return nil, fault(s.pos, check.Unsupported(kind))
	}
	switch d.Status {
	case "", health.Passing, health.Warning, health.Critical:
	default:
		d.Status = health.Critical // ignoredKeys warns about the invalid status
	}
	return d, nil
}

// missing returns a hint to append to the validation error of a check that lacks an interval or a
// type. It returns "" if there is no hint.
func missing(d *check.Definition) string {
	switch {
	case d.Interval > 0 && d.TTL > 0:
		return ""
	case d.TTL > 0 && d.Kind() != check.TTL && d.Kind() != check.Alias:
		return " (ttl cannot be combined with " + d.Kind() + ": the agent runs this check, so set interval instead)"
	case d.Kind() == "" && d.DockerContainerID != "":
		return " (docker_container_id needs args: the command to run in the container)"
	case d.Kind() == "":
		return " (a check needs one of http, tcp, udp, grpc, h2ping, args, os_service, ttl, alias_service and alias_node)"
	case d.Kind() != check.Alias && d.Interval <= 0:
		return ` (set an interval, such as interval = "10s")`
	}
	return ""
}

// errorPos returns the source position at which to report that check d is invalid. That is the
// position of the offending key, or of the check itself if a key is missing.
func (s record) errorPos(d *check.Definition) Pos {
	alias := d.AliasNode != "" || d.AliasService != ""
	switch {
	case d.Interval > 0 && d.TTL > 0, alias && d.TTL > 0:
		return s.at("check.ttl")
	case alias && d.ExpectBody == "" && len(d.ExpectStatus) == 0:
		return s.at("check.alias_service", "check.alias_node")
	case !alias && d.Interval <= 0 && d.TTL <= 0:
		return s.pos
	case d.FailuresBeforeWarning > d.FailuresBeforeCritical:
		return s.at("check.failures_before_warning")
	}
	without := *d
	without.ExpectBody = ""
	if without.Validate() == nil {
		return s.at("check.expect_body")
	}
	without.ExpectStatus = nil
	if without.Validate() == nil {
		return s.at("check.expect_status")
	}
	return s.pos
}

// serviceErrorPos is like [record.errorPos] for an invalid service. The caller must already have
// validated the service's address, weights, metadata and checks.
func (s record) serviceErrorPos(reg check.Registration) Pos {
	service := &reg.Service
	switch {
	case service.Name == "":
		return s.pos
	case service.CheckPorts() != nil:
		return s.at("service.ports")
	case service.SocketPath != "" && (service.Address != "" || service.Port != 0):
		return s.at("service.socket_path")
	case service.Locality != nil && service.Locality.Region == "":
		return s.at("service.locality.zone")
	}
	service.TaggedAddresses = nil
	if reg.ValidateService() == nil {
		return s.at("service.tagged_addresses")
	}
	return s.pos
}
