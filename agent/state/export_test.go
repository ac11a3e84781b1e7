package state

// Commands returns a pointer to a new zero value of every command type.
func Commands() []any {
	var all []any
	for _, c := range schema.commands.all {
		all = append(all, c.new())
	}
	return all
}

// Queries returns a pointer to a new zero value of every query type.
func Queries() []any {
	var all []any
	for _, q := range schema.queries.all {
		all = append(all, q.new())
	}
	return all
}
