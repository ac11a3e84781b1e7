package state

// AnswerFiltered evaluates q and passes the result through an ACL filter, which may be nil.
// Unlike [View.Answer], it reports a purged value only if the filter keeps it: the error would
// reveal a hidden key, and block the read of the others.
func (v *View) AnswerFiltered(q any, filter func(any) (any, bool)) (value any, removed bool, err error) {
	a, err := v.read(q, nil)
	if err != nil {
		return nil, false, err
	}
	if filter != nil {
		a.Value, removed = filter(a.Value)
	}
	if v.past && containsPurged(a.Value) {
		return nil, false, purgedError(v.Index)
	}
	return a.Value, removed, nil
}
