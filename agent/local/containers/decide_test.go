package containers

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

const webInspection = `{"Name": "web-1", "State": {"Status": "running", "StartedAt": "2020-01-01T00:00:00Z"},
	"Config": {"Labels": {"muster.service": "web", "com.docker.compose.project": "apps"}, "ExposedPorts": {"80/tcp": {}, "80": {}, "53/udp": {}}},
	"NetworkSettings": {"Networks": {"apps_default": {"IPAddress": "172.18.0.2", "IPPrefixLen": 24, "Gateway": "172.18.0.1"}}}}`

// scene holds the arguments of decide, which a test modifies in steps. Initially, it has a running
// container, and an agent that runs directly on the host.
type scene struct {
	container
	host   host
	before previous
	now    time.Time
}

type step func(*scene)

func play(t *testing.T, steps ...step) decision {
	s := scene{id: "0123456789abcdef", host: host{node: ip("10.0.0.1"), addresses: []netip.Addr{ip("172.18.0.1"), ip("172.19.0.1")}}}
	if err := json.Unmarshal([]byte(webInspection), &s.inspection); err != nil {
		t.Fatal(err)
	}
	s.now = s.State.StartedAt.Add(time.Second)
	for _, step := range steps {
		step(&s)
	}
	return decide(&s.container, s.host, s.before, s.now)
}

func ip(text string) netip.Addr { return netip.MustParseAddr(text) }

func label(key, value string) step { return func(s *scene) { s.Config.Labels[key] = value } }
func state(status string, code int) step {
	return func(s *scene) { s.State.Status, s.State.ExitCode = status, code }
}
func healthcheck(status string) step { return func(s *scene) { s.State.Health.Status = status } }
func was(status health.Status) step  { return func(s *scene) { s.before.status = status } }
func after(d time.Duration) step     { return func(s *scene) { s.now = s.now.Add(d) } }
func stopTimeout(seconds int) step   { return func(s *scene) { s.Config.StopTimeout = &seconds } }
func inspected(s *scene)             { s.update(s.inspection, s.now) }
func startedAgain(s *scene)          { s.State.Status, s.State.StartedAt = running, s.now.Add(time.Second) }
func outOfMemory(s *scene)           { s.State.OOMKilled = true }
func detached(s *scene)              { clear(s.NetworkSettings.Networks) }
func registered(s *scene)            { s.before.instance = decide(&s.container, s.host, s.before, s.now).instance }

// failedStart returns a step that makes the inspection show a failed start under the given restart
// policy.
func failedStart(policy string) step {
	return func(s *scene) {
		s.State.Status, s.State.ExitCode, s.State.Error = exited, cmp.Or(s.State.ExitCode, 128), "port in use"
		s.HostConfig.RestartPolicy.Name = policy
	}
}

func bridged(s *scene) {
	s.host = host{node: ip("172.18.0.9"), addresses: []netip.Addr{ip("172.18.0.9")}, networks: []string{"apps_default"}}
}

// staged moves the container into the Compose project "staging" and its network, and the agent into
// the project "apps".
func staged(s *scene) {
	bridged(s)
	detached(s)
	attached("staging_default", "172.20.0.2")(s)
	s.host.project, s.Config.Labels[composeProject] = "apps", "staging"
}

func sidecar(s *scene) {
	detached(s)
	s.HostConfig.NetworkMode = "container:0123"
}

func attached(name, address string) step {
	return func(s *scene) {
		at, _ := netip.ParseAddr(address)
		s.NetworkSettings.Networks[name] = attachment{IPAddress: at, Gateway: at.Prev(), IPPrefixLen: 24}
	}
}

func published(address string) step {
	return func(s *scene) {
		s.NetworkSettings.Ports = map[string][]binding{"80/tcp": {{"::", "1"}, {"", ""}, {address, "8000"}}}
	}
}

// sent returns a step that delivers a Docker event. Depending on the action, value is the signal,
// the exit code or the network name.
func sent(action, value string) step {
	return func(s *scene) {
		e := event{Action: action, TimeNano: s.now.UnixNano()}
		e.Actor.Attributes = map[string]string{"signal": value, "exitCode": value, "name": value}
		s.note(e)
	}
}

func describe(in *local.Container) string {
	if in == nil {
		return "none"
	}
	target := "nothing"
	if in.Probe != nil {
		target = cmp.Or(in.Probe.HTTP, in.Probe.TCP)
	}
	s := in.Service
	return fmt.Sprintf("weight %d %q at %s:%d checks %s, %s (%s)", s.Weights.Passing, s.Tags, s.Address, s.Port, target, in.Status, in.Output)
}

func TestDecide(t *testing.T) {
	const (
		passes  = "weight 1 [] at 172.18.0.2:80 checks 172.18.0.2:80, passing (the container is running)"
		fails   = "checks nothing, critical ("
		crashed = fails + "the container exited with code "
		invalid = fails + "container web-1: the label "
		blocked = fails + "Docker cannot start the container: port in use; start or remove it)"
		none    = "none; ."
		refused = "none; container web-1 is not registered: "
		foreign = refused + "it shares no network"
		staging = refused + "it is on a network of another Compose project"
	)
	long := "/" + strings.Repeat("a", maxLabelBytes)
	other := attached("apps_other", "172.30.0.2")
	shared, byDefault := attached("apps_default", "172.18.0.2"), label(labelNetwork, "default")
	joined := func(s *scene) { s.host.networks = append(s.host.networks, "staging_default") }
	for name, c := range map[string]struct {
		steps []step
		want  string
	}{
		"running":           {nil, passes + "; ."},
		"healthy":           {[]step{healthcheck("healthy")}, passes},
		"unhealthy":         {[]step{healthcheck("unhealthy")}, "critical (the container's HEALTHCHECK reports"},
		"starting":          {[]step{healthcheck("starting"), registered}, fails + ")"},
		"starting for long": {[]step{healthcheck("starting"), after(startPeriod)}, "has not passed"},
		"starting again":    {[]step{registered, healthcheck("starting")}, "has not passed"},
		"paused":            {[]step{healthcheck("starting"), state(paused, 0)}, "critical (the container is paused)"},
		"distrusted":        {[]step{func(s *scene) { s.addressSuspect = true }}, fails + "the port has failed"},
		"never started":     {[]step{state("created", 127), was(health.Critical)}, none},
		"restarting":        {[]step{state(restarting, 0)}, crashed + "0, and Docker is restarting it"},

		"SIGHUP":            {[]step{sent("kill", "1")}, passes},
		"stopping":          {[]step{sent("kill", "15"), sent("kill", "1"), after(stopMargin), inspected}, none},
		"own stop signal":   {[]step{sent("kill", "3"), func(s *scene) { s.Config.StopSignal = "SIGQUIT" }}, none},
		"stopped":           {[]step{sent("kill", "15"), sent("die", "1"), after(time.Hour), inspected}, none},
		"only the stop":     {[]step{sent("stop", ""), inspected, sent("die", "1")}, none},
		"outlives the stop": {[]step{sent("kill", "15"), after(2 * stopMargin), inspected}, passes},
		"and then crashes":  {[]step{sent("kill", "15"), after(2 * stopMargin), inspected, sent("die", "1")}, crashed},
		"long timeout":      {[]step{stopTimeout(600), sent("kill", "15"), after(2 * stopMargin), inspected}, none},
		"no timeout":        {[]step{stopTimeout(-1), sent("kill", "15"), after(time.Hour), inspected}, none},
		"started again":     {[]step{sent("kill", "15"), sent("stop", ""), startedAgain}, passes},
		"late event":        {[]step{startedAgain, sent("die", "1")}, passes},
		"late die":          {[]step{state(restarting, 0), sent("die", "0")}, crashed},
		"finished":          {[]step{sent("die", "0")}, none},
		"killed":            {[]step{registered, sent("kill", "9"), sent("die", "137")}, "172.18.0.2:80 " + crashed + "137; start"},
		"address freed":     {[]step{sent("disconnect", "apps_default")}, fails + "the container has left"},
		"another freed":     {[]step{other, sent("disconnect", "apps_other")}, passes},
		"before die":        {[]step{sent("disconnect", "apps_default"), state(exited, 137)}, crashed},

		"missed, unknown":   {[]step{state(exited, 1)}, none},
		"missed crash":      {[]step{was(health.Passing), state(exited, 1), detached}, crashed},
		"missed SIGTERM":    {[]step{was(health.Passing), state(exited, 143)}, none},
		"missed SIGKILL":    {[]step{was(health.Passing), sent("disconnect", "x"), inspected, state(exited, 137)}, none},
		"missed, no memory": {[]step{was(health.Passing), state(exited, 137), outOfMemory}, crashed + "137 after it ran out"},
		"missed, failed":    {[]step{was(health.Critical), state(exited, 137)}, crashed},

		"failed start":         {[]step{failedStart("always")}, blocked},
		"failed restart":       {[]step{sent("kill", "15"), sent("die", "143"), failedStart("unless-stopped")}, blocked},
		"failed first start":   {[]step{failedStart("always"), state("created", 128)}, none},
		"failed after a crash": {[]step{sent("die", "1"), was(health.Critical), failedStart("on-failure")}, blocked},
		"failed, foreign":      {[]step{bridged, detached, other, failedStart("always")}, none},
		"failed, retired":      {[]step{failedStart("no")}, none},
		"failed, finished":     {[]step{sent("die", "0"), failedStart("on-failure")}, none},
		"failing, retired":     {[]step{state(exited, 143), sent("disconnect", "apps_default")}, none},

		"host network":     {[]step{detached, attached("host", "")}, "at 10.0.0.1:80 checks 10.0.0.1:80, passing"},
		"host, bridged":    {[]step{bridged, detached, attached("host", "")}, foreign},
		"published":        {[]step{published("0.0.0.0"), attached("b", "172.19.0.2")}, "at 10.0.0.1:8000 checks 172.18.0.2:80"},
		"no host address":  {[]step{published("")}, "at 10.0.0.1:8000"},
		"one host address": {[]step{published("10.1.0.1")}, "at 10.1.0.1:8000"},
		"on loopback":      {[]step{published("127.0.0.1")}, passes},
		"loopback node":    {[]step{published("10.1.0.1"), func(s *scene) { s.host.node = ip("127.0.0.1") }}, passes},
		"not the gateway":  {[]step{published("0.0.0.0"), bridged, other}, passes},
		"chosen":           {[]step{published("0.0.0.0"), label(labelNetwork, "apps_default")}, passes},
		"short name":       {[]step{other, label(labelNetwork, "other")}, "at 172.30.0.2:80"},
		"unknown network":  {[]step{label(labelNetwork, "x")}, "at :0 " + invalid + `muster.network is "x"`},
		"two networks":     {[]step{attached("b", "172.19.0.2")}, invalid + "muster.network is required"},
		"foreign":          {[]step{detached, other, label(labelWeight, "x")}, foreign},
		"known foreign":    {[]step{func(s *scene) { s.foreign = true }, sent("die", "1")}, none},
		"foreign crash":    {[]step{bridged, detached, other, sent("die", "1")}, none},
		"chosen crash":     {[]step{bridged, detached, other, label(labelNetwork, "other"), sent("die", "1")}, crashed},
		"host crash":       {[]step{bridged, detached, attached("host", ""), label(labelNetwork, "host"), sent("die", "1")}, none},
		"offline crash":    {[]step{detached, attached("none", ""), sent("die", "1")}, none},
		"neighbor's crash": {[]step{bridged, sent("die", "1")}, crashed},

		"other project":        {[]step{staged}, staging},
		"its default":          {[]step{staged, byDefault}, staging},
		"its full name":        {[]step{staged, label(labelNetwork, "staging_default")}, staging},
		"its wrong label":      {[]step{staged, label(labelNetwork, "x")}, staging},
		"its crash":            {[]step{staged, byDefault, sent("die", "1")}, none},
		"it shares a network":  {[]step{staged, shared}, passes},
		"and crashes":          {[]step{staged, shared, sent("die", "1")}, crashed},
		"but chooses its own":  {[]step{staged, shared, byDefault}, staging},
		"the agent has joined": {[]step{staged, byDefault, joined}, "at 172.20.0.2:80"},
		"external network":     {[]step{staged, other, label(labelNetwork, "apps_other")}, "at 172.30.0.2:80"},
		"own routed network":   {[]step{staged, byDefault, func(s *scene) { s.host.project = "staging" }}, "at 172.20.0.2:80"},
		"no project":           {[]step{staged, detached, label(composeProject, "")}, foreign},
		"sidecar":              {[]step{sidecar, byDefault}, refused + "it uses the network of another container; move"},
		"sidecar's crash":      {[]step{sidecar, byDefault, sent("die", "1")}, none},

		"weight and tags":  {[]step{label(labelWeight, "65535"), label(labelTags, " a b,, $(c)")}, `weight 65535 ["a b" "$(c)"]`},
		"port and path":    {[]step{label(labelPort, "81"), label(labelHTTP, "/up?a=1")}, ":81 checks http://172.18.0.2:81/up?a=1,"},
		"weight 0":         {[]step{label(labelWeight, "0")}, invalid + `muster.weight is "0"`},
		"port 65536":       {[]step{label(labelPort, "65536")}, invalid + `muster.port is "65536"`},
		"no port":          {[]step{func(s *scene) { s.Config.ExposedPorts = nil }}, "exposes 0 TCP"},
		"two ports":        {[]step{func(s *scene) { s.Config.ExposedPorts["81/tcp"] = struct{}{} }}, "exposes 2 TCP"},
		"host in the path": {[]step{label(labelHTTP, "@other/")}, invalid + `muster.check-http is "@other/"`},
		"bad escape":       {[]step{label(labelHTTP, "/%zz")}, invalid},
		"space":            {[]step{label(labelHTTP, "/?a b")}, invalid},
		"long path":        {[]step{label(labelHTTP, long)}, "4096 bytes long instead of 4097"},
		"long tags":        {[]step{label(labelTags, long)}, "4096 bytes long instead of 4097"},
		"line in a tag":    {[]step{label(labelTags, "a\nb")}, invalid + `muster.tags is "a\nb"`},
		"dotted name":      {[]step{label(labelService, "a.b")}, refused + `the label muster.service is "a.b"`},
		"reserved name":    {[]step{label(labelService, "Consul")}, "reserved for the servers"},
		"unknown label":    {[]step{label("muster.wieght", "3")}, passes + `; container web-1: the label "muster.wieght" with the value "3" is unknown.`},
		"many unknown":     {[]step{label("muster.a", ""), label("muster.b", ""), label("muster.c", "3"), label("muster.d", "")}, `"3" is unknown.`},
		"misspelled key":   {[]step{func(s *scene) { s.Config.Labels = map[string]string{"Muster_service": "web"} }}, refused + `the label muster.service is missing; the label "Muster_service"`},
	} {
		d := play(t, c.steps...)
		if got := describe(d.instance) + "; " + d.problem("web-1") + "."; !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q in it", name, got, c.want)
		}
	}
}

func TestProbeID(t *testing.T) {
	id := func(steps ...step) string { return play(t, steps...).instance.Probe.ID }
	if id() != id(after(time.Hour), state(paused, 0)) {
		t.Error("the ID changes within a run")
	}
	if id() == id(startedAgain) || id() == id(attached("apps_default", "172.18.0.3")) {
		t.Error("another run or address has the same ID")
	}
}

func TestSignalNumber(t *testing.T) {
	for text, want := range map[string]uint8{"": 15, "3": 3, "int": 2, "SIGWINCH": 28, "SIGSYS": 31, "RTMIN": 34, "SIGRTMIN+3": 37, "RTMAX-1": 63, "x": 0} {
		if got := signalNumber(text); got != want {
			t.Errorf("%q: got %d, want %d", text, got, want)
		}
	}
}

// FuzzLabels verifies that any label values yield either a valid instance or an error, and never a
// check that targets another host.
func FuzzLabels(f *testing.F) {
	f.Add("web", "80", "3", "a,b", "/health", "default")
	f.Add("web", "", "", "", "//other/@other#", "")
	f.Add("web", "80@other", "-1", "\x00", ".other/", "\n")
	f.Fuzz(func(t *testing.T, name, port, weight, tags, path, network string) {
		d := play(t, label(labelService, name), label(labelPort, port), label(labelWeight, weight), label(labelTags, tags), label(labelHTTP, path), label(labelNetwork, network))
		if (d.instance == nil) == (d.refusal == nil) {
			t.Fatalf("got %+v", d)
		}
		if d.instance == nil {
			return
		}
		r := check.Registration{Service: d.instance.Service}
		if p := d.instance.Probe; p != nil {
			r.Checks = append(r.Checks, *p)
			u, err := url.Parse(cmp.Or(p.HTTP, "//"+p.TCP))
			if err != nil || u.Host != fmt.Sprint("172.18.0.2:", r.Service.Port) || p.HTTP != "" && !p.DisableRedirects {
				t.Errorf("got the check %+v: %v", p, err)
			}
		}
		if err := r.Validate(); err != nil {
			t.Error(err)
		}
	})
}

// FuzzEvents verifies that no sequence of events makes a failed container available.
func FuzzEvents(f *testing.F) {
	f.Add(`{"Action": "kill", "timeNano": 1700000000000000000, "Actor": {"Attributes": {"signal": "RTMIN+300"}}}` + "\n{}\n[")
	f.Add(`{"Action": "start", "timeNano": 1700000000000000000}`)
	f.Fuzz(func(t *testing.T, stream string) {
		d := play(t, state(paused, 0), func(s *scene) {
			if readEvents(strings.NewReader(stream), s.note) == nil {
				t.Error("the stream has ended without a reason")
			}
		})
		if d.instance != nil && d.instance.Status != health.Critical {
			t.Error(describe(d.instance))
		}
	})
}
