package doctor

import (
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const enabledUnit = "/etc/systemd/system/multi-user.target.wants/muster.service"

// hostFiles is the directory that holds /proc, /sys and /etc. A missing file is never a fault.
type hostFiles string

const thisHost hostFiles = ""

func (h hostFiles) read(path string) string {
	file, err := os.Open(string(h) + path)
	if err != nil {
		return ""
	}
	defer file.Close()
	text, _ := io.ReadAll(io.LimitReader(file, maxFileBytes))
	return strings.TrimSpace(string(text))
}

func (h hostFiles) exists(path string) bool {
	_, err := os.Lstat(string(h) + path)
	return err == nil
}

// word returns the first word after a prefix at the beginning of a line.
func (h hostFiles) word(path, prefix string) string {
	for line := range strings.Lines(h.read(path)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			return append(strings.Fields(rest), "")[0]
		}
	}
	return ""
}

func (h hostFiles) number(path, prefix string) int64 {
	n, _ := strconv.ParseInt(h.word(path, prefix), 10, 64)
	return n
}

// probeProcess compares the agent's process with the one that the package's unit would start.
func (h hostFiles) probeProcess(dataDir string) (faults []Fault) {
	if exe, _ := os.Readlink(string(h) + "/proc/self/exe"); strings.HasSuffix(exe, " (deleted)") {
		faults = faultf(kindBinary, "%s", strings.TrimSuffix(exe, " (deleted)"))
	}
	groups := h.read("/proc/self/cgroup")
	switch inUnit := strings.Contains(groups, "/muster.service"); {
	case dataDir != packageDataDir || groups == "" || !h.exists("/run/systemd/system"):
	case !inUnit && h.exists(enabledUnit):
		faults = append(faults, faultf(kindStray, "process %d of user %d", os.Getpid(), os.Getuid())...)
	case inUnit && !h.exists(enabledUnit):
		faults = append(faults, Fault{Kind: kindUnitDisabled.code})
	}
	return faults
}

// probeResources finds the kernel's limits that are nearly reached.
func (h hostFiles) probeResources() (faults []Fault) {
	group, memory := "/sys/fs/cgroup"+h.word("/proc/self/cgroup", "0::"), h.number("/proc/meminfo", "MemTotal:")
	for _, r := range []struct {
		name        string
		used, limit int64
	}{
		{"the host's memory in KiB", memory - h.number("/proc/meminfo", "MemAvailable:"), memory},
		{"MemoryMax", h.number(group+"/memory.stat", "anon "), h.number(group+"/memory.max", "")},
		{"MemoryHigh", h.number(group+"/memory.stat", "anon "), h.number(group+"/memory.high", "")},
		{"TasksMax", h.number(group+"/pids.current", ""), h.number(group+"/pids.max", "")},
		{"nf_conntrack_max", h.number("/proc/sys/net/netfilter/nf_conntrack_count", ""), h.number("/proc/sys/net/netfilter/nf_conntrack_max", "")},
	} {
		if r.limit > 0 && r.used >= r.limit-r.limit/100*(100-fullPercent) {
			faults = append(faults, faultf(kindResource, "%s: %d of %d", r.name, r.used, r.limit)...)
		}
	}
	if throttled, all := h.number(group+"/cpu.stat", "nr_throttled "), h.number(group+"/cpu.stat", "nr_periods "); throttled > all/2 {
		faults = append(faults, faultf(kindResource, "CPUQuota: throttled in %d of %d periods", throttled, all)...)
	}
	return faults
}

// probeResolver finds a system resolver on this host that does not exist. It sends no query.
func (h hostFiles) probeResolver(n hostNetwork) []Fault {
	const dnsPort = 53
	server := h.word("/etc/resolv.conf", "nameserver")
	addr, err := netip.ParseAddr(server)
	if _, withPort := netip.ParseAddrPort(strings.Replace(server, "#", ":", 1)); withPort == nil ||
		(err == nil && n.bound != nil && (addr.String() == "127.0.0.53" || slices.Contains(n.own, addr)) && !n.listens(addr, dnsPort)) {
		return faultf(kindResolver, "nameserver %s", server)
	}
	return nil
}

// probeForwarders finds a configuration of dnsmasq or systemd-resolved that sends the agent's domain to an unused port of this host.
func (h hostFiles) probeForwarders(n hostNetwork, domain string) (faults []Fault) {
	domain = strings.Trim(domain, ".")
	for _, pattern := range []string{"/etc/dnsmasq.conf", "/etc/dnsmasq.d/*", "/etc/systemd/resolved.conf", "/etc/systemd/resolved.conf.d/*.conf"} {
		paths, _ := filepath.Glob(string(h) + pattern)
		for _, path := range first(paths, maxForwarders) {
			server := forwarderOf(path, domain)
			at, err := netip.ParseAddrPort(server)
			if err != nil {
				at, err = netip.ParseAddrPort(server + ":53")
			}
			if err == nil && n.bound != nil && n.isOwn(at.Addr()) && !n.listens(at.Addr(), int(at.Port())) {
				faults = append(faults, faultf(kindForwarder, "%s names %s", path, at)...)
			}
		}
	}
	return faults
}

// forwarderOf returns the address to which a resolver's configuration file sends a domain, or "".
func forwarderOf(path, domain string) string {
	isDomain := func(name string) bool { return strings.Trim(name, "~.") == domain }
	for line := range strings.Lines(thisHost.read(path)) {
		key, value := assignment(line)
		if parts := strings.Split(value, "/"); key == "server" && slices.ContainsFunc(parts, isDomain) {
			server, _, _ := strings.Cut(parts[len(parts)-1], " ")
			return strings.Replace(server, "#", ":", 1)
		}
		if key == "Domains" && slices.ContainsFunc(strings.Fields(value), isDomain) {
			server, _, _ := strings.Cut(thisHost.word(path, "DNS="), "#") // here a TLS name follows, not a port
			return server
		}
	}
	return ""
}

// cpuTimes is how long the agent's threads have run, and waited for a CPU.
type cpuTimes struct{ ran, waited time.Duration }

func (h hostFiles) cpuTimes() (t cpuTimes) {
	threads, _ := filepath.Glob(string(h) + "/proc/self/task/*/schedstat")
	for _, path := range first(threads, maxThreads) {
		if fields := strings.Fields(thisHost.read(path)); len(fields) > 1 {
			ran, _ := strconv.ParseInt(fields[0], 10, 64)
			waited, _ := strconv.ParseInt(fields[1], 10, 64)
			t.ran, t.waited = t.ran+time.Duration(ran), t.waited+time.Duration(waited)
		}
	}
	return t
}

func (t cpuTimes) faultsSince(before cpuTimes) []Fault {
	if ran, waited := t.ran-before.ran, t.waited-before.waited; waited > minCPUWait && waited > starvedRatio*ran {
		return faultf(kindCPUWait, "its threads waited %v for a CPU, and ran for %v", waited.Round(time.Millisecond), ran.Round(time.Millisecond))
	}
	return nil
}

// crashFaults reports the recent starts that followed a crash.
func crashFaults(restarts []time.Time) []Fault {
	restarts = within(restarts, flapWindow)
	if len(restarts) == 0 {
		return nil
	}
	age := time.Since(restarts[len(restarts)-1]).Round(time.Second)
	faults := faultf(kindCrashed, "restarts within %v: %d, the latest %v ago", flapWindow, len(restarts), age)
	faults[0].Confirmed = len(restarts) >= minFlaps && age < incidentWindow
	return faults
}

// within returns the times that are no older than a window.
func within(times []time.Time, window time.Duration) []time.Time {
	return slices.DeleteFunc(slices.Clone(times), func(at time.Time) bool { return time.Since(at).Abs() > window })
}
