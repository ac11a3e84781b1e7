package catalog

// MaxPorts is the maximum number of named ports of one instance. Every response that lists the
// instance repeats its ports.
const MaxPorts = 64

// Limits of a host name in bytes, without a final dot (RFC 1035 §2.3.4).
const (
	maxHostName  = 253
	maxHostLabel = 63
)
