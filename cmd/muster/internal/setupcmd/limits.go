package setupcmd

import "time"

const (
	// maxConfig is the maximum size of a generated configuration file in bytes. A server's acl.hcl
	// has a line of about 100 bytes for each agent.
	maxConfig = 16 << 20
	// setupWait is how long "setup acl" waits for a leader by default. It covers the first election.
	setupWait = time.Minute
	// setupRequest limits each request of "setup acl", so that a silent server does not use up the wait.
	setupRequest = 10 * time.Second
	// setupPause is the time between attempts of "setup acl".
	setupPause = 250 * time.Millisecond
	// sshTimeout limits connecting to a host, and is the interval of keepalives, so that a dead host does not block the others.
	sshTimeout = 10 * time.Second
	// listenTimeout limits the attempt to connect to a server that should be down.
	listenTimeout = 2 * time.Second
	// maxSnapshot is the maximum size in bytes of the compressed snapshot of "setup recover", which holds it in memory.
	maxSnapshot = 4 << 30
	// maxNesting limits the depth of blocks in a file that is edited. Generated files have four levels.
	maxNesting = 32
	// secretLength is the length of a token's secret, a UUID. A shorter text is not safe to search and replace.
	secretLength = 36
	// tokenGrace lets the requests that agents have begun with a replaced token finish before it is deleted.
	tokenGrace = time.Second
	// minServers is the smallest number of servers that tolerates a failure.
	minServers = 3
)
