package cli

import "time"

const (
	// MaxData is the most bytes that a file or standard input may give as the
	// data of an argument. The agent has its own, lower, limit for a value; this
	// one only keeps a mistaken path from filling the memory.
	MaxData = 64 << 20
	// maxTokenFile is the most bytes of a token file: a secret is a short line.
	maxTokenFile = 64 << 10
	// maxErrorBody is the most bytes of an error that are read from an answer; the
	// agent's own are a line.
	maxErrorBody = 64 << 10
	// requestTimeout ends a request to the agent. It is above the longest time
	// that an agent itself waits before it answers a question of ours.
	requestTimeout = 90 * time.Second
	// completionTimeout is how long a shell waits for names that the agent knows.
	completionTimeout = 500 * time.Millisecond
	// progressPause is how long a command may take, and then how often it tells how far it is.
	progressPause = time.Second
	// maxRedirects is how often a request may be sent on: a proxy or two may stand
	// before an agent, and more is a loop.
	maxRedirects = 10
	// maxErrorText is the most bytes of an error that are read.
	maxErrorText = 64 << 10
)
