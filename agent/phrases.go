package agent

// Stable log phrases. Operators search logs for them, so they must not change. Where a phrase is
// unclear, its "detail" attribute restates it in standard terms.
const (
	PhraseRunning      = "Muster agent running!"
	PhraseStopped      = "Agent stopped"
	PhraseLeading      = "cluster leadership acquired"
	PhraseNotLeading   = "cluster leadership lost"
	PhraseHTTP         = "Starting server"
	PhraseDNS          = "Started DNS server"
	PhraseAskedToLeave = "Graceful leave requested over HTTP"

	PhraseReloaded     = "A setting was taken over"
	PhraseNeedsRestart = "A setting changed and needs a restart"
)
