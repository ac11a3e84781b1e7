package etcd

// Unbounded is the End of a span that has no upper bound.
const Unbounded = "\x00"

// Span selects the keys from Key up to, but excluding, End. An empty End selects only Key.
type Span struct {
	Key string `codec:"Key"`
	End string `codec:"End,omitempty"`
}

// PrefixSpan returns the span of the keys that begin with prefix.
func PrefixSpan(prefix string) Span {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return Span{prefix, prefix[:i] + string([]byte{prefix[i] + 1})}
		}
	}
	return Span{prefix, Unbounded}
}

// Single reports whether s names one key.
func (s Span) Single() bool { return s.End == "" }

// Contains reports whether key is in s.
func (s Span) Contains(key string) bool {
	if s.Single() {
		return key == s.Key
	}
	return key >= s.Key && (s.End == Unbounded || key < s.End)
}

// Prefix returns a prefix that all keys in s have in common. It may be empty.
func (s Span) Prefix() string {
	switch s.End {
	case "":
		return s.Key
	case Unbounded:
		return ""
	}
	if n := len(s.End); n <= len(s.Key) && PrefixSpan(s.Key[:n]).End == s.End {
		return s.Key[:n]
	}
	return commonPrefix(s.Key, s.End)
}

func commonPrefix(a, b string) string {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return a[:n]
}
