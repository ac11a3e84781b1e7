package acl

// GrantsQuery asks what a token grants: the one with an accessor or, if that is empty, the
// one that comes with the question. The answer is a *[Granted].
type GrantsQuery struct {
	Accessor string `codec:"Accessor"`
}

// Granted is an [Asker] as one agent sends it to another. The rules are text, since that is
// what all versions read.
type Granted struct {
	Accessor  string `codec:"Accessor"`
	ExpiresAt int64  `codec:"ExpiresAt"`
	// Open is whether the default policy is "allow".
	Open   bool           `codec:"Open"`
	Grants []GrantedRules `codec:"Grants"`
	// Management is [Permissions.Management]. Older versions neither send nor read it, and it is
	// omitted from JSON so that all versions compute the same fingerprint of a token.
	Management bool `codec:"Management,omitempty" json:"-"`
	// Since is the index from which the token has existed: that of its creation, or of a later restore. It is zero if
	// the datacenter does not store the token, and from servers before 0.8.
	Since uint64 `codec:"Since,omitempty" json:"-"`
}

// GrantedRules is a [Grant].
type GrantedRules struct {
	Policy string `codec:"Policy"`
	Role   string `codec:"Role"`
	Rules  string `codec:"Rules"`
}

// Granted returns what another agent needs to make the same decisions as a.
func (a *Asker) Granted() *Granted {
	g := &Granted{Accessor: a.Accessor, ExpiresAt: a.ExpiresAt, Open: a.open, Management: a.management}
	for _, from := range a.grants {
		g.Grants = append(g.Grants, GrantedRules{Policy: from.Policy, Role: from.Role, Rules: Format(from.Rules)})
	}
	return g
}

// Asker returns the owner of the token. If some rules cannot be read, it returns an error,
// since one of them may deny something.
func (g *Granted) Asker() (*Asker, error) {
	grants := make([]Grant, len(g.Grants))
	for i, from := range g.Grants {
		parsed := parseStored(from.Rules) // formatted rules can exceed MaxRulesSize
		if parsed.err != nil {
			return nil, unreadable(from.Policy, parsed.err)
		}
		grants[i] = Grant{Policy: from.Policy, Role: from.Role, Rules: parsed.rules}
	}
	p := Compile(grants, g.Open)
	p.management = g.Management
	return &Asker{Accessor: g.Accessor, ExpiresAt: g.ExpiresAt, Permissions: p}, nil
}

// Granted answers a [GrantsQuery] with the index of the last change of what permissions
// come from. What a token grants is not for the table to tell: the rights of who asks fill
// it in, and wake a reader whose own permissions change.
func (t *Table) Granted(*GrantsQuery) (*Granted, uint64) {
	return &Granted{}, t.index(nil, markPolicies, markRoles, markTokens)
}
