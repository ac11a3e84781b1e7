package consensus

// turn is a mutex that may be held during I/O. Unlike a [sync.Mutex], it lets the virtual time of
// tests advance while a goroutine waits for it.
type turn chan struct{}

func newTurn() turn { return make(turn, 1) }

func (t turn) lock()   { t <- struct{}{} }
func (t turn) unlock() { <-t }

func (t turn) tryLock() bool {
	select {
	case t <- struct{}{}:
		return true
	default:
		return false
	}
}
