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

// PrecedesCommonToken returns a function that reports whether a token of t is no newer than some
// token that t and other both have from the same write. Writes above the index limit do not count.
//
// Local and global tokens are compared separately. A secondary datacenter that has lost writes
// replicates the global tokens again, possibly at their former indexes, but not the local tokens.
func (t *Table) PrecedesCommonToken(other *Table, limit uint64) func(*Token) bool {
	newest := map[bool]uint64{} // by the field Local
	for _, token := range t.tokens.Prefix("", nil) {
		same := other.bySecret(token.Secret)
		if same != nil && same.CreateIndex == token.CreateIndex && same.CreatedAt == token.CreatedAt && token.CreateIndex <= limit {
			newest[token.Local] = max(newest[token.Local], token.CreateIndex)
		}
	}
	return func(token *Token) bool { return token.CreateIndex <= newest[token.Local] }
}

// Manages reports whether a token has acl:write in a datacenter, according to the policies and
// roles of t. Such a token is a management token, because it can give itself any other permission.
func (t *Table) Manages(token *Token, datacenter string) bool {
	a, err := t.authorizer(token, Scope{Datacenter: datacenter})
	return err == nil && a.Decide(ACL, "", Write).Allowed
}

// ManagersFor returns the tokens that must be added to snapshot so that the secret of each
// unexpired management token of t is also a management token there; see [Table.Manages]. If a token
// owes that permission to a policy or role that differs in snapshot, the result links the token to
// the global-management policy instead.
func (t *Table) ManagersFor(snapshot *Table, datacenter string, now int64) (needed []*Token) {
	for _, token := range t.tokens.Prefix("", nil) {
		if token.Accessor == AnonymousAccessor || token.Expired(now) || !t.Manages(token, datacenter) {
			continue
		}
		if old := snapshot.bySecret(token.Secret); old != nil && !old.Expired(now) && snapshot.Manages(old, datacenter) {
			continue
		}
		// The restored state does not descend from the write that created the token. Change the
		// creation time by a nanosecond, or [Table.PrecedesCommonToken] would conclude that it does.
		kept := *token
		kept.CreatedAt--
		if !snapshot.Manages(token, datacenter) {
			// Drop the other links, because one of them could deny acl:write in snapshot.
			kept.Grants.Policies, kept.Roles = []Link{{ID: GlobalManagement}}, nil
		}
		needed = append(needed, &kept)
	}
	return needed
}

// Put stores a token as it is. It replaces any token with the same accessor or the same secret.
func (x *Txn) Put(t *Token) {
	if old, ok := x.secrets.Get(secretKey(t.Secret)); ok {
		x.putToken(old.Accessor, nil)
	}
	x.putToken(t.Accessor, t)
}
