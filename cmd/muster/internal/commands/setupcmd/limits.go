package setupcmd

import "time"

const (
	// maxConfig is the maximum size of a generated configuration file in bytes. A server's acl.hcl
	// has a line of about 100 bytes for each agent.
	maxConfig = 16 << 20
	// setupWait is how long "setup acl" waits for a leader by default. It covers the first election.
	setupWait = time.Minute
	// setupRequest limits each request of "setup acl", so that one unresponsive server cannot use
	// up the whole of setupWait.
	setupRequest = 10 * time.Second
	// setupPause is the time between attempts of "setup acl".
	setupPause = 250 * time.Millisecond
	// sshTimeout is the SSH connect timeout and the interval of SSH keepalives. It keeps a dead
	// host from blocking the updates of the other hosts.
	sshTimeout = 10 * time.Second
	// listenTimeout limits the attempt to connect to a server that should be down.
	listenTimeout = 2 * time.Second
	// maxSnapshot is the maximum size in bytes of the compressed snapshot of "setup recover", which holds it in memory.
	maxSnapshot = 4 << 30
	// maxNesting limits the depth of blocks in a file that is edited. Generated files have four levels.
	maxNesting = 32
	// secretLength is the length of a token's secret, which is a UUID. Shorter strings are not
	// searched and replaced in files, because they could match unrelated text.
	secretLength = 36
	// tokenGrace is the delay before a rotated token is deleted. It lets agents finish the requests
	// that they started with the old token.
	tokenGrace = time.Second
	// minServers is the smallest number of servers that tolerates a failure.
	minServers = 3
)
