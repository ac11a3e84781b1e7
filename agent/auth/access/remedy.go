package access

// Advice for an agent whose own token is a node token. Such an agent must not get a token of its
// own, because the next "muster setup join" would replace that token.
const (
	// InvalidNodeTokenFix is for a node token that the servers do not accept.
	InvalidNodeTokenFix = `A node token is invalid if its join token was deleted or has expired, if that token's policy is no longer named "join" or "join-SOMETHING", ` +
		`or if a server still runs release 0.17. Undo that, or run "muster setup join" on the host with a current secret and reload the agent. ` +
		"See docs/operations/maintenance.md#replacing-the-join-token."
	// WeakNodeTokenFix is for a node token that lacks a permission.
	WeakNodeTokenFix = `A node token has the permissions of its join token, and writes only the node that "muster setup join" named. ` +
		`Grant the permission to the join token, or run "muster setup join" again if the agent runs under another name.`
)
