package state

import (
	"github.com/muster-sd/muster/health"
)

// Bytes estimates the memory of v's rows. It is the same on every server.
func (v *View) Bytes() int64 { return v.bytes }

// growth returns by how much the transaction changes [View.Bytes].
func (tx *Txn) growth() int64 {
	rows, bytes := tx.journal.Growth()
	return int64(rows)*storedRowBytes + bytes
}

// MayGrow reports whether a command can add data to some view.
func MayGrow(cmd any) bool {
	spec := schema.commands.of(cmd)
	return spec != nil && !spec.noRateLimit && (spec.grows == nil || spec.grows(cmd)) // renewals have no rate limit
}

// Grows reports whether a client's command adds data to v. That can take as long as applying it.
func (v *View) Grows(cmd any) bool {
	spec := schema.commands.of(cmd)
	if spec == nil {
		return false
	}
	if spec.grows != nil {
		return spec.grows(cmd)
	}
	tx := v.begin(newRowEncoder(), v.Index+1, v.At)
	if result := spec.execute(tx, cmd); result.Refused() {
		return false
	}
	slack := int64(growthSlack)
	for _, c := range tx.journal.Changes() {
		if _, ok := c.After.(*health.Check); ok && c.Before != nil {
			slack += checkSlack
		}
	}
	return tx.growth() > slack
}

// never is the grows function of a command that must work when the servers are full.
func never[C any](*C) bool { return false }
