package cli

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
)

// aclSigns records whether ACLs have, or may have, removed results from responses.
type aclSigns struct {
	filtered atomic.Bool
	// tokenless is set after a request without a token to an agent whose default ACL policy is
	// deny. Agents do not tell such callers whether results were filtered.
	tokenless atomic.Bool
}

func (s *aclSigns) record(request *http.Request, response *http.Response) {
	if response.Header.Get("X-Consul-Results-Filtered-By-ACLs") == "true" {
		s.filtered.Store(true)
	}
	if request.Header.Get("X-Consul-Token") == "" && response.Header.Get("X-Consul-Default-ACL-Policy") == "deny" {
		s.tokenless.Store(true)
	}
}

// HintFiltered prints a notice if ACLs have removed results from a list, or are the likely reason
// why the list is empty. found is the length of the list. needs names the permissions that a token
// needs to see an entry, such as "key:read".
func (c *Connection) HintFiltered(stderr io.Writer, found int, needs string) {
	switch {
	case c.acls.filtered.Load():
		fmt.Fprintf(stderr, "ACLs hide some results: the token needs %s for each one.\n", needs)
	case c.acls.tokenless.Load() && found == 0:
		fmt.Fprintf(stderr, "ACLs may hide results: the request had no token. Pass one that has %s with -token-file or MUSTER_HTTP_TOKEN_FILE.\n", needs)
	}
}
