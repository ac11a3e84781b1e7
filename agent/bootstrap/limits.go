package bootstrap

import "time"

const (
	// expectInterval is between two looks for the servers of a new cluster.
	expectInterval = 200 * time.Millisecond
	// aloneSearch is how long a server in bootstrap mode that has addresses of others looks
	// for a cluster before it begins one, and aloneLimit how long at most if some of them
	// do not answer.
	aloneSearch = 3 * time.Second
	aloneLimit  = 10 * time.Second
	// callLimit bounds one question to other servers.
	callLimit = time.Second
	// maxDisagree is how many servers a line of the log names that expect another number
	// of servers than this one.
	maxDisagree = 10
	// maxServers is how many servers may begin a cluster together: more voters than a
	// handful make it slower, not safer. maxRequest bounds what they ask each other for
	// that, in bytes.
	maxServers = 100
	maxRequest = 1 << 20
	// maxPastPromises is how many first configurations a server may have promised and
	// given up: each is of servers that all saw each other for a moment.
	maxPastPromises = 64
)
