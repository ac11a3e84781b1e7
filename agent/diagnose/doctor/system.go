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

// hostFiles is the root directory under which the probes read /proc, /sys and /etc. It is empty for
// the real host. The probes never treat a missing file as a fault.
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

// word finds the first line of a file that begins with prefix, and returns the word after the
// prefix. It returns "" if there is no such line.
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

// probeProcess returns faults that would affect a restart of the agent: its binary was replaced, it
// runs outside the enabled muster.service, or that systemd unit is disabled.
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

// probeResources returns a fault for each limit of the host or of the agent's cgroup that is nearly
// reached: memory, tasks, connection tracking and CPU quota.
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

// probeResolver returns a fault if the first name server in /etc/resolv.conf cannot work. That is
// the case if the entry has a port number, or names this host although nothing listens on port 53.
// It sends no DNS query.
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

// probeForwarders returns a fault for each configuration file of dnsmasq or systemd-resolved that
// forwards the agent's DNS domain to a port of this host on which nothing listens.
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

// forwarderOf returns the address to which a configuration file of dnsmasq or systemd-resolved
// forwards queries for a domain, or "" if the file does not forward it.
func forwarderOf(path, domain string) string {
	isDomain := func(name string) bool { return strings.Trim(name, "~.") == domain }
	for line := range strings.Lines(thisHost.read(path)) {
		key, value := assignment(line)
		if parts := strings.Split(value, "/"); key == "server" && slices.ContainsFunc(parts, isDomain) {
			server, _, _ := strings.Cut(parts[len(parts)-1], " ")
			return strings.Replace(server, "#", ":", 1)
		}
		if key == "Domains" && slices.ContainsFunc(strings.Fields(value), isDomain) {
			// In systemd-resolved, "#" introduces a TLS server name. In dnsmasq, it introduces a
			// port.
			server, _, _ := strings.Cut(thisHost.word(path, "DNS="), "#")
			return server
		}
	}
	return ""
}

// cpuTimes holds the total time for which the agent's threads have run, and the total time for
// which they have waited for a CPU.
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

// crashFaults returns a fault if the agent has restarted after a crash within flapWindow. restarts
// holds the times of such restarts.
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

// within returns the elements of times that differ from the current time by at most window.
func within(times []time.Time, window time.Duration) []time.Time {
	return slices.DeleteFunc(slices.Clone(times), func(at time.Time) bool { return time.Since(at).Abs() > window })
}
