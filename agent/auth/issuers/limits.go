package issuers

import "time"

const (
	// patience is the timeout of a request to an identity provider. It is short because a login is
	// waiting for the response.
	patience = 5 * time.Second
	// maxAnswer is the maximum size of a response body, in bytes.
	maxAnswer = 1 << 20
	// maxKept is the maximum number of cached responses, and maxKeptBytes their maximum total size.
	maxKept, maxKeptBytes = 1000, 16 << 20
)
