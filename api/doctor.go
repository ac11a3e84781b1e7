package api

import (
	"net/http"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

func examine(c *call) (any, error) {
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	kinds := strings.FieldsFunc(strings.Join(c.r.URL.Query()["skip"], ","), func(r rune) bool { return r == ',' || r == ' ' })
	if c.has("recent") && len(kinds) > 0 {
		return nil, badRequest("The parameters recent and skip cannot be combined")
	}
	out, err := c.h.Doctor.Examine(c.r.Context(), o, apitype.Examination{Skip: kinds, Recent: c.has("recent")})
	if len(kinds) > 0 && mvcc.CodeOf(err) == mvcc.Invalid {
		return nil, badRequest("%v", err)
	}
	return out, err
}

// countFailure counts an error response in the metrics. It skips a 5xx response to a request that
// the client has canceled, because the agent is not at fault.
func (c *call) countFailure(status int) {
	if status < http.StatusInternalServerError || c.r.Context().Err() == nil {
		c.h.Telemetry.RequestFailed(status)
	}
}

// reject responds with an error, and reports the failure to [Deps.Incidents] so that later
// diagnoses can mention it. rt is nil if no route matches.
func (h *Handler) reject(w http.ResponseWriter, r *http.Request, rt *route, status int, text string) {
	h.reportFailure(r, rt, status, text)
	writeText(w, status, text)
}

func (h *Handler) reportFailure(r *http.Request, rt *route, status int, reason string) {
	route := ""
	if rt != nil {
		route = rt.pattern
	}
	h.Incidents.HTTPFailed(r, route, status, reason)
}
