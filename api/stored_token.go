package api

import "time"

// warnIfTokenExpires warns if a registration has made the agent store a token that will expire. The
// warning goes to a response header and to the log. kind is "service" or "check", and id is the ID
// of that object. instance is the ID of the instance that the object belongs to, or empty for a
// node check.
func (c *call) warnIfTokenExpires(token, instance, kind, id string) {
	if token == "" || c.h.Access == nil {
		return
	}
	if instance != "" {
		if s, _ := c.h.Local.WatchService(instance); s == nil || s.Node != c.h.Config.NodeName {
			return // instances on a shared node store no token
		}
	}
	owner, err := c.h.Access.Authorizer(c.r.Context(), token)
	if err != nil || owner.ExpiresAt == 0 {
		return
	}
	const advice = "after that, a failed check takes the instance out of discovery until it registers with a valid token"
	expires := time.Unix(0, owner.ExpiresAt).UTC().Format(time.RFC3339)
	c.w.Header().Add(warningHeader, "the token of this registration expires at "+expires+"; "+advice)
	c.h.Logger.Warn("the token of a registration will expire; "+advice, kind, id, "expires", expires)
}
