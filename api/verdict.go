package api

import (
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health/verdict"
	"github.com/muster-sd/muster/internal/mvcc"
)

// judgeOverview returns the verdict on a datacenter's health. It combines the overview r with the
// doctor's recent examination, which all callers share.
func (c *call) judgeOverview(o mvcc.ReadOptions, r *overviewResponse) *verdict.Result {
	e := verdict.Evidence{KnownLeader: r.KnownLeader, LastContactSeconds: r.LastContactSeconds, Held: r.Held, Restricted: r.Restricted,
		Servers: r.Servers, Clients: r.Clients, Totals: r.Totals, Services: r.Services, AbsentDrains: r.AbsentDrains}
	for _, gone := range r.Removed {
		e.Removed = append(e.Removed, verdict.Removal{Service: gone.Service, Failed: gone.Failed})
	}
	if o.AsOf.Asked() {
		e.NotExamined = "that is possible only for the present"
		return verdict.Judge(&e)
	}
	switch d, err := c.h.Doctor.Examine(c.r.Context(), mvcc.ReadOptions{Token: o.Token, Datacenter: o.Datacenter}, apitype.Examination{Recent: true}); {
	case mvcc.CodeOf(err) == mvcc.Denied:
		e.NotExamined = "that requires operator:read"
	case err != nil:
		e.NotExamined = err.Error()
	default:
		e.Diagnosis = d.Evidence()
	}
	return verdict.Judge(&e)
}
