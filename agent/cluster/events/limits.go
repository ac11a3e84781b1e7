package events

// Limits of events.
const (
	// maxKept is the number of recent events that an agent retains. Clients depend on this number.
	maxKept = 256
	// maxWaiting is the maximum number of received events that wait to be filtered. Further events
	// are dropped.
	maxWaiting = 512
	// maxSteps limits the number of instructions in a filter's compiled regular expression. Every
	// agent matches the filter against each of its services, and the time that takes grows with the
	// number of instructions. An expression without repetitions has about one instruction per
	// character.
	maxSteps = 1000
)
