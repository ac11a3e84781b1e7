package local

// ServiceToken returns the token with which an instance is synced. ok is false if the instance is unknown or was rejected.
func (r *Registry) ServiceToken(id string) (token string, ok bool) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	s := r.services[id]
	if s == nil || s.refused {
		return "", false
	}
	return r.tokenOf(s.token, s.fromFile), true
}
