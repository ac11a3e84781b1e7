package doctor

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/incident"
)

// expectKinds requires the faults to have the kind codes in want, which are separated by spaces. In
// want, "!" follows the code of each error or warning.
func expectKinds(t *testing.T, name string, faults []Fault, want string) {
	t.Helper()
	var got []string
	for _, f := range faults {
		if f.severity() != remark {
			got = append(got, f.Kind+"!")
		} else if kinds[f.Kind].summary != "" {
			got = append(got, f.Kind)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s: got %v, want %q", name, faults, want)
	}
}

func TestInstances(t *testing.T) {
	own := netip.MustParseAddr("192.0.2.1")
	for name, c := range map[string]struct {
		port, namedPort, flaps      int
		target, want                string
		critical, forwards, sibling bool
		interval                    time.Duration
	}{
		"healthy":              {port: 80, target: "localhost:80"},
		"separate health port": {port: 80, target: "localhost:81"},
		"NAT":                  {port: 82, target: "localhost:82"},
		"down":                 {port: 82, target: "localhost:82", critical: true},
		"another host":         {port: 82, target: "192.0.2.2:82", want: "no-listener! check-target"},
		"a container":          {port: 82, target: "192.0.2.2:82", forwards: true, want: "no-listener check-target"},
		"another port":         {port: 82, target: "localhost:80", want: "no-listener"},
		"no network check":     {port: 82, want: "no-listener"},
		"rare check":           {port: 82, target: "localhost:82", interval: time.Hour, want: "no-listener"},
		"bound to loopback":    {port: 81, target: "localhost:81", want: "other-listener!"},
		"wrong check port":     {port: 80, target: "localhost:82", critical: true, want: "check-target"},
		"named port is down":   {port: 80, namedPort: 82, target: "localhost:82", critical: true},
		"unpublished port":     {port: 80, namedPort: 83, target: "localhost:82", critical: true, want: "check-target"},
		"no port":              {target: "localhost:80", want: "check-target"},
		"restarted":            {port: 80, flaps: 3},
		"restarted five times": {port: 80, flaps: 11, want: "check-flaps"},
		"flapping":             {port: 80, flaps: 12, want: "check-flaps!"},
		"replaced":             {port: 82, critical: true, sibling: true, want: "orphan"},
	} {
		detail := local.CheckDetail{Definition: &check.Definition{TCP: c.target, Interval: c.interval},
			Check: &health.Check{Status: health.Passing}, Since: time.Now(), Flaps: c.flaps}
		if c.critical {
			detail.Check.Status, detail.Since = health.Critical, time.Now().Add(-2*slowCheck)
		}
		all := []instance{{local.InstanceState{Service: &catalog.Service{Name: "web", Port: c.port}, Checks: []local.CheckDetail{detail}}, own, netip.Addr{}}}
		if c.namedPort != 0 {
			all[0].Service.Ports = catalog.Ports{{Name: "http", Port: c.port, Default: true}, {Name: "grpc", Port: c.namedPort}}
		}
		if c.sibling {
			all = append(all, instance{local.InstanceState{Service: &catalog.Service{Name: "web", Port: 80}}, own, netip.Addr{}})
		}
		bound := map[int][]netip.Addr{80: {netip.IPv6Unspecified()}, 81: {netip.MustParseAddr("127.0.0.1")}}
		expectKinds(t, name, instanceFaults(all, own, hostNetwork{bound, []netip.Addr{own}, c.forwards}), c.want)
	}
	inside := instance{local.InstanceState{Service: new(catalog.Service)}, netip.MustParseAddr("172.17.0.2"), netip.Addr{}}
	for advertised, want := range map[netip.Addr]string{own: "container", inside.addr: ""} {
		expectKinds(t, advertised.String(), instanceFaults([]instance{inside}, advertised, hostNetwork{}), want)
	}
}

func TestCheckWithoutAResultHasNoFault(t *testing.T) {
	for name, c := range map[string]struct {
		lastRun, nextRun time.Time
		output, want     string
	}{
		"awaits its turn":  {},
		"scheduled":        {nextRun: time.Now(), output: "refused"},
		"restored failure": {output: "refused", want: "check-target"},
		"discarded output": {lastRun: time.Now(), want: "check-target"},
	} {
		detail := local.CheckDetail{Definition: &check.Definition{TCP: "192.0.2.2:80", Interval: time.Second},
			Check: &health.Check{Status: health.Critical, Output: c.output}}
		detail.Since, detail.LastRun, detail.NextRun = time.Now(), c.lastRun, c.nextRun
		state := local.InstanceState{Service: &catalog.Service{Name: "web", Port: 80}, Checks: []local.CheckDetail{detail}}
		own := netip.MustParseAddr("192.0.2.1")
		expectKinds(t, name, instanceFaults([]instance{{state, own, netip.Addr{}}}, own, hostNetwork{}), c.want)
	}
}

func TestProxiedChecks(t *testing.T) {
	proxy := &url.URL{Host: "proxy:3128", User: url.UserPassword("a", "secret")}
	for name, c := range map[string]struct {
		target string
		status health.Status
		proxy  *url.URL
		want   string
	}{
		"failing":  {"http://a:secret@web/", health.Critical, proxy, "check-proxy!"},
		"passing":  {"http://web/", health.Passing, proxy, ""},
		"direct":   {"http://web/", health.Critical, nil, ""},
		"not HTTP": {"", health.Critical, proxy, ""},
	} {
		detail := local.CheckDetail{Definition: &check.Definition{HTTP: c.target}, Check: &health.Check{Status: c.status}}
		faults := proxyFaults(detail, http.ProxyURL(c.proxy))
		if expectKinds(t, name, faults, c.want); strings.Contains(fmt.Sprint(faults), "secret") {
			t.Errorf("%s: disclosed in %v", name, faults)
		}
	}
}

func TestHostFiles(t *testing.T) {
	type files = map[string]string
	const group, systemd, resolver = "/proc/self/cgroup", "/run/systemd/system", "/etc/resolv.conf"
	stub := fmt.Sprintf("heading\n0: %08X:0035 00000000:0000 0A\n", binary.NativeEndian.Uint32([]byte{127, 0, 0, 53}))
	for name, c := range map[string]struct {
		files
		want string
	}{
		"forwarder":            {files{"/etc/dnsmasq.d/a": "server=/consul/127.0.0.53#53", "/proc/net/tcp": stub}, ""},
		"forwarder, no port":   {files{"/etc/systemd/resolved.conf": "DNS=127.0.0.1\nDomains=~consul", "/proc/net/tcp": stub}, "forwarder"},
		"forwarder, TLS name":  {files{"/etc/systemd/resolved.conf": "DNS=127.0.0.53#8600\nDomains=~consul", "/proc/net/tcp": stub}, ""},
		"forwarder, domains":   {files{"/etc/systemd/resolved.conf": "DNS=127.0.0.1\nDomains=a ~consul", "/proc/net/tcp": stub}, "forwarder"},
		"forwarder, dot":       {files{"/etc/dnsmasq.conf": "server=/.consul/127.0.0.1#1", "/proc/net/tcp": stub}, "forwarder"},
		"not Linux":            {nil, ""},
		"in the unit":          {files{group: "0::/muster.service", systemd: "", enabledUnit: ""}, ""},
		"own unit":             {files{group: "0::/other.service", systemd: ""}, ""},
		"stray":                {files{group: "0::/user.slice", systemd: "", enabledUnit: ""}, "stray!"},
		"disabled":             {files{group: "0::/muster.service", systemd: ""}, "unit-disabled"},
		"free memory":          {files{"/proc/meminfo": "MemTotal: 1000 kB\nMemAvailable: 500 kB"}, ""},
		"no memory":            {files{"/proc/meminfo": "MemTotal: 1000 kB\nMemAvailable: 50 kB"}, "resource"},
		"throttled":            {files{group: "0::/a", "/sys/fs/cgroup/a/cpu.stat": "nr_periods 10\nnr_throttled 9"}, "resource"},
		"busy":                 {files{"/proc/self/task/1/schedstat": "1000000000 2000000000 1"}, ""},
		"starved":              {files{"/proc/self/task/1/schedstat": "1000000 2000000000 1"}, "cpu-wait"},
		"resolver":             {files{resolver: "nameserver 127.0.0.53", "/proc/net/tcp": stub}, ""},
		"stopped resolver":     {files{resolver: "nameserver 127.0.0.53", "/proc/net/tcp": "heading"}, "resolver"},
		"resolver with a port": {files{resolver: "nameserver 127.0.0.1:8600"}, "resolver"},
	} {
		h := hostFiles(t.TempDir())
		for path, text := range c.files {
			write(t, string(h)+path, text)
		}
		expectKinds(t, name, slices.Concat(h.probeProcess(packageDataDir), h.probeResources(), h.probeResolver(h.network()),
			h.probeForwarders(h.network(), "consul."), h.cpuTimes().faultsSince(cpuTimes{})), c.want)
	}
}

func TestOwnListeners(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	expectKinds(t, "open", probeListeners(t.Context(), []net.Addr{l.Addr()}), "")
	expectKinds(t, "closed", probeListeners(t.Context(), []net.Addr{&net.UnixAddr{Net: "unix", Name: t.TempDir()}}), "port-blocked")
}

func TestCrashes(t *testing.T) {
	path := t.TempDir()
	for range 2 { // closing clears the record
		dir, err := datadir.Open(path)
		must(t, err)
		for i, want := range []string{"", "crashed", "crashed", "crashed!"} {
			expectKinds(t, fmt.Sprint("start ", i), crashFaults(dir.RecordStart(time.Now())), want)
		}
		must(t, dir.Close())
	}
	expectKinds(t, "long ago", crashFaults([]time.Time{time.Now().Add(-time.Hour)}), "")
}

func TestRepeatedIncidents(t *testing.T) {
	request := func(status int, reason string) func(*Incidents) {
		return func(in *Incidents) {
			in.HTTPFailed(httptest.NewRequest("GET", "/v1/acl/token/secret?token=secret", nil), "/v1/acl/token/*", status, reason)
		}
	}
	warn := func(kind incident.Kind) func(*Incidents) {
		return func(in *Incidents) { in.Attach(slog.New(slog.DiscardHandler)).Warn("anything", kind.Attr()) }
	}
	for name, c := range map[string]struct {
		event         func(*Incidents)
		once, ongoing string
	}{
		"denied":        {request(403, "denied"), "client-denied", "client-denied!"},
		"too large":     {request(413, ""), "client-limited", "client-limited!"},
		"invalid":       {request(400, "invalid secret"), "client-failed", "client-failed"},
		"DNS limit":     {(*Incidents).DNSLimited, "client-limited", "client-limited!"},
		"connections":   {warn(incident.ClientRejected), "client-rejected", "client-rejected!"},
		"other warning": {warn(""), "", "logged"},
		"failing check": {warn(incident.Probed), "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var in Incidents
			expect := func(want string) {
				faults, _, _ := in.recent()
				if expectKinds(t, name, faults, want); strings.Contains(fmt.Sprint(faults), "secret") {
					t.Errorf("%s: disclosed in %v", name, faults)
				}
			}
			c.event(&in)
			expect(c.once)
			for range minRepeats {
				time.Sleep(minDuration / minRepeats)
				c.event(&in)
			}
			expect(c.ongoing)
			time.Sleep(ongoingWindow)
			expect(strings.TrimSuffix(c.ongoing, "!"))
		})
	}
}

func TestClientsCannotOverloadAReport(t *testing.T) {
	var in Incidents
	in.mu.Lock()
	in.DNSLimited() // must not wait
	for kind := range kinds {
		for i := range 2 * maxPerKind {
			if (Fault{Kind: kind}).severity() == remark {
				in.count(kind, fmt.Sprint(i), strings.Repeat("<", 1000))
			}
		}
	}
	in.mu.Unlock()
	faults, _, _ := in.recent()
	r := Report{Faults: append(faults, Fault{Kind: "disk-full"})}
	r.trim()
	if body, _ := json.Marshal(r); len(body) > maxReportBytes/2 || r.Faults[0].Kind != "disk-full" || len(in.latest["logged"]) != maxPerKind {
		t.Errorf("%d bytes, first %s, %d subjects", len(body), r.Faults[0].Kind, len(in.latest["logged"]))
	}
}

func TestWarningsDisplaceNoError(t *testing.T) {
	flaps := slices.Repeat([]Fault{{Kind: "check-flaps", Confirmed: true}}, maxFaults)
	got := mostUrgent(append(flaps, Fault{Kind: "stray"}, Fault{Kind: "dns-port"}))
	expectKinds(t, "flapping checks", got, "dns-port! "+strings.Repeat("check-flaps! ", maxPerKind)+"stray!")
}

func TestOmittedWarningsAreCounted(t *testing.T) {
	r := Report{Node: "a", Faults: slices.Repeat([]Fault{{Kind: "loopback"}, {Kind: "logged"}}, maxPerKind+2)}
	r.trim()
	var f findings
	f.checkFaults(r)
	if len(f.unchecked) != 1 || !strings.HasSuffix(f.unchecked[0].Reason, "omits 2 of its errors and warnings.") {
		t.Errorf("unchecked: %v", f.unchecked)
	}
}

func TestUnfinishedProbeIsReported(t *testing.T) {
	var p Prober
	p.inspecting.Store(true)
	faults, unfinished := p.probeSystem(t.Context())
	if expectFaults(t, faults, "unexamined"); !unfinished {
		t.Error("it counts as finished")
	}
}

func TestRareIncidentsRaiseNoAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in Incidents
		for range 2 * minRepeats {
			time.Sleep(time.Minute)
			in.DNSLimited()
		}
		faults, _, _ := in.recent()
		expectKinds(t, "once a minute", faults, "client-limited")
	})
}

func TestAStallIsNotBlamedOnTheNetwork(t *testing.T) {
	members := []gossip.Member{member("a", "", ""), member("b", "", ""), member("c", "", "")}
	starved := []Report{{Node: "c", Faults: []Fault{{Kind: "cpu-wait"}}}}
	for _, c := range []struct {
		a, b    gossip.PathFault
		reports []Report
		want    string
	}{
		{gossip.PathNoUDP, gossip.PathHung, nil, "CPU time"},
		{gossip.PathLossy, gossip.PathSlow, starved, "CPU time"},
		{gossip.PathNoUDP, gossip.PathNoUDP, starved, "UDP is blocked"},
	} {
		f := new(findings)
		f.checkLinks(members, blameStalls(map[string][]Link{"a": {{To: "c", Gossip: c.a}}, "b": {{To: "c", Gossip: c.b}}, "c": {{To: "a", Gossip: c.a}}}, c.reports))
		if len(f.found) != 1 || f.found[0].Node != "c" || !strings.Contains(f.found[0].Summary, c.want) {
			t.Errorf("%+v: got %+v", c, f.found)
		}
	}
}

func TestRiskySettings(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]string{
		``: "",
		`dns_config { service_ttl { "*" = "5s" } }`: "",
		`dns_config { service_ttl { "*" = "1h" } }`: "risky",
		`dns_config { allow_stale = false }`:        "risky",
		`leave_on_terminate = true`:                 "risky",
		`log_level = "trace"`:                       "risky",
	} {
		write(t, dir+"/a.hcl", fmt.Sprintf(`server = true bind_addr = "127.0.0.1" data_dir = %q %s`, dir, text))
		c, err := config.Load(config.Sources{Files: []string{dir + "/a.hcl"}})
		must(t, err)
		expectKinds(t, text, riskySettings(c), want)
	}
}

func TestElections(t *testing.T) {
	var in Incidents
	for _, want := range []int{0, 0, 1} {
		in.Attach(slog.New(slog.NewTextHandler(new(strings.Builder), nil))).Info("elected", incident.Elected.Attr())
		f := new(findings)
		if f.checkElections([]Report{{Elections: in.elections()}}); len(f.notes) != want {
			t.Errorf("after %d elections: %v", in.elections(), f.notes)
		}
	}
}

// In a data directory from a Consul client, serf/local.keyring holds the key that the host needs to
// return to Consul. The advice must name the file that Muster uses there.
func TestKeyringAdviceSparesConsulsKeyring(t *testing.T) {
	for _, want := range []string{"serf/local.keyring", "from Consul, delete gossip/local.keyring instead"} {
		if !strings.Contains(otherKey.fix, want) {
			t.Errorf("the advice lacks %q: %s", want, otherKey.fix)
		}
	}
}

func TestRequestForAMeshCertificateIsExplained(t *testing.T) {
	for route, explained := range map[string]bool{"/v1/agent/connect/ca/leaf/*": true, "/v1/kv/*": false} {
		var in Incidents
		in.HTTPFailed(httptest.NewRequest(http.MethodGet, strings.TrimSuffix(route, "*")+"traefik", nil), route, http.StatusInternalServerError, "a reason")
		if faults, _, _ := in.recent(); len(faults) != 1 || strings.Contains(faults[0].Detail, "Muster has no service mesh") != explained {
			t.Errorf("%s: got %+v", route, faults)
		}
	}
}

// The specific cause of a failed lookup must win over the general kinds that accompany it.
func TestFailedLookupsAreExplained(t *testing.T) {
	for kind, want := range map[incident.Kind]cause{incident.CloudCredentials: noCloudKey, incident.CloudDenied: cloudDenies, incident.NoInstance: noInstance, "": lookupFails} {
		err := errors.Join(incident.Lookup.Mark(kind.Mark(errors.New("the credentials have expired"))), incident.Unresolved.Mark(errors.New("no address")))
		if got := joinCause(joinFaultOf(err), err.Error()); got != want {
			t.Errorf("%q: got %+v", kind, got)
		}
	}
}
