package autojoin

import "time"

const (
	// Timeout bounds one lookup. Cloud APIs normally respond within seconds.
	Timeout = 30 * time.Second
	// maxOutput is the limit, in bytes, of each output stream of a program. It fits 20,000
	// IPv6 addresses.
	maxOutput = 1 << 20
	// maxShownKey is the longest key of an entry that a message shows. Credentials are longer.
	maxShownKey = 19
	// maxAddresses is the maximum number of discovered addresses that one attempt to join uses. A
	// cloud tag may match a whole fleet, and reaching one member is enough to join.
	maxAddresses = 256
	// maxParallel is the number of lookups that run at once.
	maxParallel = 8
	// maxExcerpt is the length, in bytes, of program output that an error quotes.
	maxExcerpt = 400
	// minFragment is the minimum length at which [excerpt] also finds a part of a credential inside
	// a longer word. Shorter parts would match by chance.
	minFragment = 4
)
