package zktest

import (
	"fmt"
	"sync"
)

// Coverage counts what concurrent comparisons have exercised. Read it after they have ended.
type Coverage struct {
	mu               sync.Mutex
	requests, events int
	succeeded        map[Op]int
	errors           map[int32]int
}

// NewCoverage returns a Coverage with all counts at zero.
func NewCoverage() *Coverage { return &Coverage{succeeded: map[Op]int{}, errors: map[int32]int{}} }

// Missing returns the opcodes that never succeeded.
func (c *Coverage) Missing() []Op {
	var missing []Op
	for op := range opNames {
		if op != Failure && c.succeeded[op] == 0 {
			missing = append(missing, op)
		}
	}
	return missing
}

// String lists the counts.
func (c *Coverage) String() string {
	return fmt.Sprintf("requests: %d, events: %d, successes: %v, errors: %v", c.requests, c.events, c.succeeded, c.errors)
}

func (c *Coverage) add(r Reply, events int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	c.events += events
	c.addResult(r)
}

func (c *Coverage) addResult(r Reply) {
	if r.Code != 0 {
		c.errors[r.Code]++
	} else if r.Op != Failure {
		c.succeeded[r.Op]++
	}
	for _, result := range r.Results {
		c.addResult(result)
	}
}
