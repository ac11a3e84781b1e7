package state

import (
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// setDrain applies a [health.SetDrain] command. It computes the effect from tx.base, which is up to
// date because this command never shares a transaction with other log entries.
func (tx *Txn) setDrain(c *health.SetDrain) (*health.DrainEffect, error) {
	effect, err := tx.base.Health.PlanDrain(tx.base.Catalog, c)
	if err == nil && effect.Changed {
		tx.drainStored(health.Drain{Target: effect.Target, Reason: c.Reason, At: tx.at, By: tx.origin})
	}
	return effect, err
}

func (tx *Txn) deleteDrain(c *health.DeleteDrain) (*health.DrainEffect, error) {
	effect, err := tx.base.Health.PlanUndrain(tx.base.Catalog, c)
	if err == nil && effect.Changed {
		tx.drainGone(effect.Target)
	}
	return effect, err
}

func (v *View) previewDrain(q *health.DrainPreview, _ *mvcc.Watch) reply[*health.DrainEffect] {
	if q.Command.Target == (health.DrainTarget{}) { // an empty target selects nothing, as in other queries
		return single[health.DrainEffect](nil, v.Index)
	}
	if err := v.Health.AdmitDrain(q.Command.Target); err != nil {
		return singleOrError[health.DrainEffect](nil, v.Index, err)
	}
	effect, err := v.Health.PlanDrain(v.Catalog, &q.Command)
	return singleOrError(effect, v.Index, err)
}
