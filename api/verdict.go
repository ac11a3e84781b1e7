package api

import (
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health/verdict"
	"github.com/muster-sd/muster/internal/mvcc"
)

// judgeOverview returns the verdict on a datacenter's health. It combines the overview r with the
// doctor's recent examination, which all callers share.
func (c *call) judgeOverview(o mvcc.ReadOptions, r *apitype.Overview) *verdict.Result {
	if o.AsOf.Asked() {
		return r.Judge(nil, "that is possible only for the present")
	}
	d, err := c.h.Doctor.Examine(c.r.Context(), mvcc.ReadOptions{Token: o.Token, Datacenter: o.Datacenter}, apitype.Examination{Recent: true})
	switch {
	case mvcc.CodeOf(err) == mvcc.Denied:
		return r.Judge(nil, apitype.ExaminationDenied)
	case err != nil:
		return r.Judge(nil, err.Error())
	}
	return r.Judge(&d, "")
}
