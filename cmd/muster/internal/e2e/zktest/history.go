package zktest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// operationKind is the type of an operation on the register, the one znode that all register
// clients read and write.
type operationKind string

const (
	write            operationKind = "write"
	conditionalWrite operationKind = "conditional write"
	localRead        operationKind = "read"
	syncedRead       operationKind = "sync and read"
)

// outcome is what a client learned about an operation.
type outcome string

const (
	unknown   outcome = "unknown"
	succeeded outcome = "succeeded"
	refused   outcome = "refused" // a conditional write found another version
)

// operation is one request. Times count from the start of the workload.
type operation struct {
	kind           operationKind
	outcome        outcome
	connection     int
	sent, answered time.Duration
	value          string // the value written or read; each write's value is unique
	// expected is the version that a conditional write requires. It is always a version that the
	// session has seen.
	expected  int
	version   int      // the version written or read
	fired     bool     // the one-shot watch, which every read sets, fired since the previous reply
	announced []string // the values that the recursive watch reported since the previous reply
}

func (op operation) writes() bool { return op.kind == write || op.kind == conditionalWrite }

// tenure is a period in which a client was entitled to believe that it held the lock.
type tenure struct {
	zxid        int64 // zxid at which the lock node was created
	from, until time.Duration
}

// history records what the clients of a workload observed.
//
// Every write also appends its value to a log of znodes, in the same multi request. The final log
// therefore gives the order of all writes, including those with an unknown outcome. The checks only
// have to verify that order, instead of searching for one.
type history struct {
	sessions [][]operation // each session's operations, in the order sent
	log      []string      // the value of each version, starting with the initial one
	tenures  []tenure
}

// check returns the violations of ZooKeeper's guarantees.
func (h history) check() error {
	versions := map[string]int{}
	for version, value := range h.log {
		if _, ok := versions[value]; ok {
			return fmt.Errorf("write %q was applied twice", value)
		}
		versions[value] = version
	}
	all := slices.Concat(h.sessions...)
	if err := checkOutcomes(all, versions); err != nil {
		return err
	}
	errs := []error{checkRealTime(all, versions), checkTenures(h.tenures)}
	for _, ops := range h.sessions {
		errs = append(errs, checkSessionOrder(ops, versions), checkOneShotWatch(ops), checkRecursiveWatch(ops, versions))
	}
	return errors.Join(errs...)
}

// checkOutcomes compares each reply with the log.
func checkOutcomes(ops []operation, versions map[string]int) error {
	unexplained := len(versions) - 1
	for _, op := range ops {
		version, applied := versions[op.value]
		switch {
		case op.outcome == succeeded && (!applied || version != op.version):
			return fmt.Errorf("an acknowledged value was lost: %+v", op)
		case !op.writes() || !applied:
			continue
		case op.outcome == refused:
			return fmt.Errorf("a refused write was applied: %+v", op)
		case op.kind == conditionalWrite && version != op.expected+1:
			return fmt.Errorf("version %d ignored its condition: %+v", version, op)
		}
		unexplained--
	}
	if unexplained != 0 {
		return fmt.Errorf("%d values in the log were never written", unexplained)
	}
	return nil
}

// checkRealTime verifies linearizability: for each version of the register, there must be an
// instant at which it can have taken effect, given when the requests were sent and answered.
func checkRealTime(ops []operation, versions map[string]int) error {
	// earliest[v] is the earliest time at which version v of the register can have taken effect.
	earliest := make([]time.Duration, len(versions)+1)
	for _, op := range ops {
		if version, applied := versions[op.value]; op.writes() && applied {
			earliest[version] = max(earliest[version], op.sent)
		} else if op.kind == syncedRead && op.outcome == succeeded {
			earliest[version+1] = max(earliest[version+1], op.sent)
		}
	}
	for v := 1; v < len(earliest); v++ {
		earliest[v] = max(earliest[v], earliest[v-1])
	}
	for _, op := range ops {
		seen := op.version
		if op.outcome == refused {
			seen = op.expected + 1
		}
		if op.outcome != unknown && (seen >= len(versions) || op.answered < earliest[seen]) {
			return fmt.Errorf("not linearizable: version %d cannot have existed at the end of %+v", seen, op)
		}
	}
	return nil
}

// checkSessionOrder verifies that a session's operations took effect in the order of sending, also across
// connections, and that a connection skipped no write.
func checkSessionOrder(ops []operation, versions map[string]int) error {
	seen, broken := 0, -1 // broken is the last connection that lost a write
	for _, op := range ops {
		version, applied := versions[op.value]
		switch {
		case op.outcome == refused:
			seen = max(seen, op.expected+1)
		case op.kind == write && !applied:
			broken = op.connection
		case !applied, !op.writes() && op.outcome == unknown:
		case op.connection == broken:
			return fmt.Errorf("not in FIFO order: a write was skipped before %+v", op)
		case version < seen, version == seen && op.writes():
			return fmt.Errorf("not in FIFO order: version %d follows %d in %+v", version, seen, op)
		default:
			seen = version
		}
	}
	return nil
}

// checkOneShotWatch verifies that a session never saw a new version before its watch fired, even
// across connections. It also verifies that no watch fired without having been set.
func checkOneShotWatch(ops []operation) error {
	set, watched := false, 0
	for _, op := range ops {
		if op.fired && !set {
			return fmt.Errorf("a watch fired without being set, before %+v", op)
		}
		set = set && !op.fired
		switch {
		case op.outcome != succeeded:
		case set && op.version != watched:
			return fmt.Errorf("the watch on version %d did not fire before %+v", watched, op)
		case !op.writes():
			set, watched = true, op.version
		}
	}
	return nil
}

// checkRecursiveWatch verifies that each connection received the events of the recursive watch
// without gaps, and received each event before any reply that showed the new version.
func checkRecursiveWatch(ops []operation, versions map[string]int) error {
	const none = -1
	connection, last := none, none
	for _, op := range ops {
		if op.connection != connection {
			connection, last = op.connection, none
		}
		for _, value := range op.announced {
			version, applied := versions[value]
			if !applied || (last != none && version != last+1) {
				return fmt.Errorf("the event for %q is out of order after version %d, before %+v", value, last, op)
			}
			last = version
		}
		switch {
		case op.outcome != succeeded:
		case last == none && !op.writes():
			last = op.version
		case last < op.version:
			return fmt.Errorf("events after version %d are missing before %+v", last, op)
		}
	}
	return nil
}

// checkTenures verifies that the lock's ephemeral node never disappeared while its owner could rely on it.
func checkTenures(tenures []tenure) error {
	slices.SortFunc(tenures, func(a, b tenure) int { return cmp.Compare(a.zxid, b.zxid) })
	var until time.Duration
	for _, t := range tenures {
		if t.from < until {
			return fmt.Errorf("the lock passed on %v early, at %v", until-t.from, t.from)
		}
		until = max(until, t.until)
	}
	return nil
}
