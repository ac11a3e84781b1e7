package bootstrap

import "time"

const (
	// expectInterval is how often a server without a Raft configuration tries to bootstrap.
	expectInterval = 200 * time.Millisecond
	// aloneSearch is how long a server in bootstrap mode searches its join addresses for an
	// existing cluster before it bootstraps. The server searches for up to aloneLimit instead if
	// its first attempt to join has not finished, which happens when some addresses do not respond.
	aloneSearch = 3 * time.Second
	aloneLimit  = 10 * time.Second
	// callLimit is the timeout for one round of requests to other servers.
	callLimit = time.Second
	// maxDisagree is the maximum number of servers with a different bootstrap_expect that a log
	// message names.
	maxDisagree = 10
	// maxServers is the maximum number of servers in an initial configuration. More than a handful
	// of voters make a cluster slower, not safer. maxRequest is the size limit of a bootstrap
	// request, in bytes.
	maxServers = 100
	maxRequest = 1 << 20
	// maxPastPromises is the maximum number of abandoned proposals that a server stores. The limit
	// is hard to reach, because each proposal needs a different set of servers that all saw each
	// other at the same time.
	maxPastPromises = 64
)
