package storage

// lenient is a state machine that accepts every command, and a data directory that needs no mark.
type lenient struct{}

func (lenient) CheckEntry([]byte) error { return nil }
func (lenient) Outdate() error          { return nil }

// complete adds the dependencies that o lacks.
func complete(o Options) Options {
	o.Machine, o.DataDir, o.Initialize = lenient{}, lenient{}, func() error { return nil }
	if o.DiskSpace == nil {
		o.DiskSpace = DiskSpace
	}
	return o
}
