package fair

// Kind is what a request uses its connection for. It decides which connection gives way at a limit.
type Kind uint8

// The kinds of requests.
const (
	// Short is any request of no other kind.
	Short Kind = iota
	// Vital is a request that keeps a service or a session alive. It is served even above the limit.
	Vital
	// Waiting is a blocking query or a stream.
	Waiting
	// LockWatch is a blocking query whose failure makes its client give up a lock. It counts as Waiting, but gives way last.
	LockWatch
)
