package prepared

// Limits of a query. A template is carried out by whoever asks for a name, so they bound
// what one name can cost.
const (
	// maxSize is how many bytes the texts of a query have together, before and after a
	// template was filled in.
	maxSize = 16 << 10
	// maxNesting limits the depth of a template expression.
	maxNesting = 64
	// maxName is the longest name of a query that can be looked up, in bytes. DNS has 253.
	maxName = 1024
	// maxRegexp is the longest regular expression in bytes, and maxProgram how many steps it
	// has at most once its repetitions are written out: the time of a match is the product
	// of steps and name.
	maxRegexp  = 1024
	maxProgram = 2000
)
