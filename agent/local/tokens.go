package local

import (
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Tokens provides the agent's ACL tokens. They may change at any time.
type Tokens interface {
	// Agent returns the token for registering the node, removing entries and reading the catalog.
	Agent() string
	// Files returns the token for definitions in configuration files that have no token. Default
	// returns the token for client registrations that have none.
	Files() string
	Default() string
}

// noTokens implements [Tokens] for an agent that needs no tokens.
type noTokens struct{}

func (noTokens) Agent() string   { return "" }
func (noTokens) Files() string   { return "" }
func (noTokens) Default() string { return "" }

// serviceToken returns the token used to write an instance to the catalog. That is the token that
// the instance was registered with. Without one, a registration from a client uses the default
// token, and any other uses the token for configuration files.
func (t *table) serviceToken(s *service) string { return t.tokenOf(s.token, s.source) }

// checkToken returns the token used to write a check to the catalog. A node maintenance check
// without its own token uses the agent token.
func (t *table) checkToken(c *localCheck) string {
	if c.def.Token == "" && c.row.Type == check.Maintenance && c.row.ServiceID == "" {
		return t.tokens.Agent()
	}
	return t.tokenOf(c.def.Token, c.source)
}

func (t *table) tokenOf(own string, from source) string {
	switch {
	case own != "":
		return own
	case from != fromClient:
		return t.tokens.Files()
	}
	return t.tokens.Default()
}

// denied reports whether err is an ACL denial.
func denied(err error) bool { return mvcc.CodeOf(err) == mvcc.Denied }

// ServiceToken returns the token with which the agent writes an instance to the catalog. ok is
// false if the instance is not registered, or if the catalog has rejected it.
func (r *Registry) ServiceToken(id string) (token string, ok bool) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	s := r.services[id]
	if s == nil || s.refused {
		return "", false
	}
	return r.serviceToken(s), true
}
