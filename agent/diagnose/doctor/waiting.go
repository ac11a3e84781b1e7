package doctor

import (
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/cluster/recovery"
	"github.com/muster-sd/muster/api/apitype"
)

// Waiting serves the HTTP API of a server that has been prepared for a disaster recovery, but is
// still waiting to begin it.
type Waiting struct {
	Node, Datacenter string
	Turn             *recovery.Turn
	// Tokens is nil if ACLs are disabled.
	Tokens *tokens.Tokens
}

// mayName reports whether the holder of a token may learn the names of servers.
func (w *Waiting) mayName(token string) bool {
	return w.Tokens == nil || (token != "" && subtle.ConstantTimeCompare([]byte(token), []byte(w.Tokens.Recovery())) == 1)
}

// ServeHTTP tells the client why the server is waiting. GET /v1/operator/doctor gets the reason as
// a diagnosis, and every other request gets it as an error with status 500.
func (w *Waiting) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	wait := w.Turn.Waiting()
	if r.Method != http.MethodGet || r.URL.Path != "/v1/operator/doctor" {
		http.Error(out, "No cluster leader: this server has not begun its recovery, because "+wait.Reason, http.StatusInternalServerError)
		return
	}
	f := &findings{datacenter: w.Datacenter}
	summary, fix := "This server has not begun its recovery, because "+wait.Reason, wait.Fix
	bearer, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	switch named := w.mayName(r.Header.Get("X-Consul-Token")) || w.mayName(bearer); {
	case named && wait.Servers != "":
		f.examiner, summary = w.Node, fmt.Sprintf("%s: %s", summary, wait.Servers)
	case named:
		f.examiner = w.Node
	case wait.Servers != "":
		fix += " This server's log has the name."
	}
	f.add(apitype.Finding{Kind: kindNoLeader.code, Node: f.examiner, Summary: summary + ".", Fix: fix, Command: logCommand})
	f.skip(checkAll, "Nothing else was examined, because this server has not loaded its data.")
	out.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(out).Encode(f.diagnosis()) // fails only if the client has disconnected
}
