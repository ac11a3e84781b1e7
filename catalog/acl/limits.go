package acl

import "time"

const (
	// MaxRulesSize is the largest text of rules in bytes, so that a policy fits into a log
	// entry as a value of the key-value store does.
	MaxRulesSize = 512 << 10
	// maxImportBatch is the size in bytes at which an import is split, so that its log entries
	// are no larger than those of other writes. fieldOverhead is charged for each field's name
	// and length.
	maxImportBatch = 512 << 10
	fieldOverhead  = 24
	// maxDepth is how deep objects and lists of a text of rules may be nested. The deepest
	// rule needs three.
	maxDepth = 64
	// maxHeredocMarker is the longest heredoc marker in bytes. The HCL scanner compiles the
	// marker into a regular expression, which takes hundreds of times its size.
	maxHeredocMarker = 256
	// maxWarnings is how many warnings about a policy are listed. They must fit in the headers
	// of a response.
	maxWarnings = 10
	// maxQuoted is how many characters of a text an error quotes.
	maxQuoted = 60
	// maxPolicyName, maxRoleName and maxIdentityName are the longest names in characters.
	// Clients know these limits.
	maxPolicyName   = 128
	maxRoleName     = 256
	maxIdentityName = 256
	// maxBindName is the longest name or template of a name in a binding rule, in bytes.
	maxBindName = 1024
	// maxMeta is how many bytes a login may note with its token.
	maxMeta = 4 << 10
	// minTokenLife is the shortest life of a token that expires. A shorter one could be
	// over before all servers know the token.
	minTokenLife = time.Minute
)
