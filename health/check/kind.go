package check

// Kinds of checks, as used in the Type field.
const (
	GRPC        = "grpc"
	HTTP        = "http"
	TTL         = "ttl"
	TCP         = "tcp"
	UDP         = "udp"
	Alias       = "alias"
	Docker      = "docker"
	Script      = "script"
	H2Ping      = "h2ping"
	OSService   = "os_service"
	Maintenance = "maintenance"
	// Displaced is the type of a placeholder that replaces a TTL check after another instance has
	// registered a check with the same ID. The placeholder never runs, so its status says nothing
	// about the instance. Its notes explain the cause and the remedy.
	Displaced = "displaced"
	// Container is the type of the check that reflects the state of a container. The agent sets its status.
	Container = "container"
)

// Kind returns the kind of the check, or an empty string if it has none. If fields
// of several kinds are set, the first match counts, in this order: grpc, http, ttl,
// tcp, udp, alias, docker, script, h2ping, os_service.
func (d *Definition) Kind() string {
	switch {
	case d.GRPC != "":
		return GRPC
	case d.HTTP != "":
		return HTTP
	case d.TTL > 0:
		return TTL
	case d.TCP != "":
		return TCP
	case d.UDP != "":
		return UDP
	case d.isAlias():
		return Alias
	case d.DockerContainerID != "" && len(d.ScriptArgs) > 0:
		return Docker
	case len(d.ScriptArgs) > 0:
		return Script
	case d.H2PING != "":
		return H2Ping
	case d.OSService != "":
		return OSService
	}
	return ""
}

// Supported reports whether this build can run checks of the kind. [Available]
// reports whether this machine can.
func Supported(kind string) bool {
	switch kind {
	case GRPC, HTTP, TTL, TCP, UDP, Alias, Docker, Script, H2Ping, OSService:
		return true
	}
	return false
}

// Available returns an error of code [mvcc.Invalid] if this machine cannot run
// checks of the kind.
func Available(kind string) error {
	switch {
	case !Supported(kind):
		return Unsupported(kind)
	case kind == OSService:
		return checkSystemd()
	}
	return nil
}

// RunsCommand reports whether the check executes a command. The agent runs such a check only if its
// configuration enables script checks.
func (d *Definition) RunsCommand() bool { return len(d.ScriptArgs) > 0 }

// isAlias reports whether the check copies the health of another node or instance.
func (d *Definition) isAlias() bool { return d.AliasNode != "" || d.AliasService != "" }

// isPolled reports whether the check runs at an interval.
func (d *Definition) isPolled() bool {
	return len(d.ScriptArgs) > 0 || d.HTTP != "" || d.TCP != "" || d.UDP != "" ||
		d.GRPC != "" || d.H2PING != "" || d.OSService != ""
}
