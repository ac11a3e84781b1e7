package prepared

// Limits of a prepared query. Any client can cause a template to be rendered by looking up a name,
// so these limits bound the cost of one lookup.
const (
	// maxSize is the maximum total size in bytes of a query's strings. It applies both before and
	// after a template is rendered.
	maxSize = 16 << 10
	// maxNesting limits the depth of a template expression.
	maxNesting = 64
	// maxName is the maximum length in bytes of a query's name, and of a name that is looked up.
	// For comparison, a DNS name has at most 253 bytes.
	maxName = 1024
	// maxRegexp is the maximum length in bytes of a template's regular expression. maxProgram is
	// the maximum number of instructions that it may compile to, with repetitions expanded. The
	// time of a match is proportional to that number times the length of the name.
	maxRegexp  = 1024
	maxProgram = 2000
)
