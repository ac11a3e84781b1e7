package state

// QueryFiltered executes q and passes the result through an ACL filter.
//
// Unlike [View.Query], it returns an error for a purged value only if that value remains after
// filtering. An error for a hidden key would reveal that the key exists, and would prevent the
// caller from reading the other keys.
func (v *View) QueryFiltered(q any, filter func(any) (any, bool)) (value any, removed bool, err error) {
	a, err := v.read(q, nil)
	if err != nil {
		return nil, false, err
	}
	a.Value, removed = filter(a.Value)
	if v.present != nil && containsPurged(a.Value) {
		return nil, false, purgedError(v.Index)
	}
	return a.Value, removed, nil
}
