package importer

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/kv/imports"
)

// job is one run of an import command.
type job struct {
	source source
	target *target
	noun   string
	// quiet is the time between the last copy and its verification.
	quiet            time.Duration
	ignoreEphemerals bool

	read, copied, deleted, verified atomic.Int64
}

func (j *job) progress() string {
	return fmt.Sprintf("%d read, %d copied, %d deleted, %d verified", j.read.Load(), j.copied.Load(), j.deleted.Load(), j.verified.Load())
}

func (j *job) scope() string {
	if j.target.root != "" {
		return "subtree"
	}
	return "store"
}

// run copies the differences and optionally finishes the import. It returns a summary.
func (j *job) run(stored *inventory, finish bool) (string, error) {
	state, err := j.source.state()
	if err != nil {
		return "", err
	}
	if stored.state == nil && stored.hasData() {
		// The store has data, but no import is in progress. An earlier run may have finished the
		// import without receiving the response, so report success if the store matches the source.
		if finish && j.verify(state) == nil {
			return "The import is already finished, and the store matches the source.\n", nil
		}
		if j.target.root != "" {
			return "", fmt.Errorf("znode %q already exists in Muster; an import requires a path that does not exist yet", j.target.root)
		}
		return "", errors.New("the target store is not empty and no import is in progress; an import needs an empty store")
	}
	if stored.state != nil && stored.state.Root != j.target.root {
		_, err := (&imports.Step{Root: j.target.root}).Next(stored.state, false)
		return "", err
	}
	if err := j.recognize(stored); err != nil {
		return "", err
	}
	if err := j.copy(state); err != nil {
		return "", err
	}
	summary := fmt.Sprintf("Read %d %s: %d copied, %d unchanged, %d deleted.\n%s\n",
		j.read.Load(), j.noun, j.copied.Load(), j.read.Load()-j.copied.Load(), j.deleted.Load(), j.source.omissions())
	if !finish {
		return summary + "The " + j.scope() + " rejects clients. Stop the source's writers, then repeat the command with -finish.\n", nil
	}
	time.Sleep(j.quiet) // give a forgotten writer time to write and be detected
	if err := j.finish(state); err != nil {
		return summary, err
	}
	return summary + "The copy is verified, and the " + j.scope() + " is open to clients.\n", nil
}

// recognize guards against a wrong -from address. It returns an error if the source is empty, or
// has none of the items that earlier runs imported. Comparing cluster IDs would not be enough:
// ZooKeeper has no such ID, and a recreated etcd cluster keeps its ID.
func (j *job) recognize(stored *inventory) error {
	errFound := errors.New("found")
	empty, first := true, !stored.hasData()
	err := j.source.scan(func(r record) error {
		if r.Created != 0 && (first || stored.items[string(r.Name)].Created == r.Created) {
			return errFound
		}
		empty = empty && r.Created == 0
		return nil
	})
	switch {
	case errors.Is(err, errFound):
		return nil
	case err != nil:
		return err
	case empty && j.target.root != "":
		return fmt.Errorf("znode %q does not exist in the source, or is ephemeral, so nothing was changed; check -path", j.target.root)
	case empty:
		return errors.New("the source is empty, so nothing was changed; check -from")
	}
	return errors.New("the import began with a different source: this one has none of the imported data, so nothing was changed; check -from, or start over with -abort")
}

// copy makes Muster's store equal to the source. It deletes the items that the source lacks only
// after it has scanned the whole source.
func (j *job) copy(state imports.State) error {
	stored, err := j.target.begin(state)
	if err != nil {
		return err
	}
	err = j.compare(stored, &j.read, func(r record) error {
		j.copied.Add(1)
		return j.target.add(r.size, r.addTo)
	})
	if err != nil {
		return err
	}
	return j.target.delete(stored.items, func() { j.deleted.Add(1) })
}

// compare scans the source, and calls differs for each item that is missing or different in stored.
// It removes every scanned item from stored, so the items that remain exist only in the target.
func (j *job) compare(stored *inventory, count *atomic.Int64, differs func(record) error) error {
	return j.source.scan(func(r record) error {
		count.Add(1)
		digest := stored.items[string(r.Name)].Digest
		delete(stored.items, string(r.Name))
		if bytes.Equal(digest, r.Digest) {
			return nil
		}
		return differs(r)
	})
}

var errChanged = errors.New("the source changed during the verification, so the store stays closed; stop all writers, wait for their sessions or short leases to expire, and repeat the command")

// verify reads the source and Muster's store again, and returns errChanged if they differ. before
// is the source's state before the copy.
func (j *job) verify(before imports.State) error {
	stored, err := j.target.list()
	if err != nil {
		return err
	}
	if err := j.compare(stored, &j.verified, func(record) error { return errChanged }); err != nil {
		return err
	}
	now, err := j.source.state()
	// For etcd, a changed revision also shows that data was written during the import. ZooKeeper's
	// zxid cannot be used in that way, because it also advances with each session.
	_, countsOnlyWrites := j.source.(*etcdSource)
	if err == nil && (len(stored.items) > 0 || (countsOnlyWrites && now != before)) {
		return errChanged
	}
	return err
}

func (j *job) finish(before imports.State) error {
	if err := j.verify(before); err != nil {
		return err
	}
	if s, ok := j.source.(*zooKeeperSource); ok && s.ephemerals > 0 && !j.ignoreEphemerals {
		return fmt.Errorf("the source has %d ephemeral znodes, such as %.256q, so the %s stays closed: their clients may still hold locks there; "+
			"stop them and wait for their sessions to end, or add -ignore-ephemerals", s.ephemerals, s.ephemeral, j.scope())
	}
	state, err := j.source.state()
	if err != nil {
		return err
	}
	return j.target.send(imports.Finish, state)
}

// abort deletes an unfinished import, in batches so that other writes can proceed.
func (j *job) abort(stored *inventory) (string, error) {
	switch {
	case stored.state == nil && stored.hasData():
		return "", errors.New("no import is in progress, so nothing was deleted; -abort cannot undo a finished import")
	case stored.state == nil:
		return "No import is in progress.\n", nil
	}
	state := *stored.state
	stored, err := j.target.begin(state)
	if err != nil {
		return "", err
	}
	if err := j.target.delete(stored.items, func() { j.deleted.Add(1) }); err != nil {
		return "", err
	}
	if err := j.target.send(imports.Abort, state); err != nil {
		return "", err
	}
	return fmt.Sprintf("Deleted %d %s. The %s is empty and open to clients.\n", j.deleted.Load(), j.noun, j.scope()), nil
}
