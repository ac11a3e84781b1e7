package fair

// Kind classifies an HTTP request. When a connection limit is reached, the kinds decide which
// connection loses its slot.
type Kind uint8

// The kinds of requests.
const (
	// Short is an ordinary request that belongs to none of the other kinds.
	Short Kind = iota
	// Vital is a request that keeps a service or a session alive. It is served even above the limit.
	Vital
	// Waiting is a blocking query or a stream.
	Waiting
	// LockWatch is a blocking query whose failure would make its client give up a lock. It shares
	// the slots of Waiting, but is the last to lose its slot.
	LockWatch
)
