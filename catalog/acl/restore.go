package acl

// MissingFrom returns the unexpired tokens of t whose secrets are not valid in other, ordered by
// accessor. now is the current time in Unix nanoseconds. The result never includes the anonymous
// token.
func (t *Table) MissingFrom(other *Table, now int64) (missing []*Token) {
	for _, token := range t.tokens.Prefix("", nil) {
		if token.Accessor == AnonymousAccessor || token.Expired(now) {
			continue
		}
		if same := other.bySecret(token.Secret); same == nil || same.Expired(now) {
			missing = append(missing, token)
		}
	}
	return missing
}

// Manages reports whether a token has acl:write in a datacenter, according to the policies and
// roles of t. Such a token is a management token, because it can give itself any other permission.
func (t *Table) Manages(token *Token, datacenter string) bool {
	a, err := t.authorizer(identity{token: token}, Scope{Datacenter: datacenter})
	return err == nil && a.Decide(ACL, "", Write).Allowed
}

// ManagerFor returns the token that must be added to snapshot so that a secret is a management token
// there, as it is in t; see [Table.Manages]. It returns nil if the snapshot needs no such token, or
// if the secret is no management token in t. If the token owes its permission to a policy or role
// that differs in snapshot, the result links it to the global-management policy instead.
func (t *Table) ManagerFor(snapshot *Table, secret Secret, datacenter string, now int64) *Token {
	manages := func(t *Table) bool {
		token := t.bySecret(secret)
		return token != nil && token.Accessor != AnonymousAccessor && !token.Expired(now) && t.Manages(token, datacenter)
	}
	if !manages(t) || manages(snapshot) {
		return nil
	}
	kept := *t.bySecret(secret)
	if !snapshot.Manages(&kept, datacenter) {
		// Drop the other links, because one of them could deny acl:write in snapshot.
		kept.Grants.Policies, kept.Roles = []Link{{ID: GlobalManagement}}, nil
	}
	return &kept
}

// Put stores a token as it is. It replaces any token with the same accessor or the same secret.
func (x *Txn) Put(t *Token) {
	if old, ok := x.secrets.Get(secretKey(t.Secret)); ok {
		x.putToken(old.Accessor, nil)
	}
	x.putToken(t.Accessor, t)
}
