package local

// damaged is the set of definition files that could not be read at startup, keyed by directory and
// file name. Anti-entropy sync leaves the corresponding catalog entries unchanged. The set is
// guarded by the table's lock.
type damaged map[string]bool

// has reports whether the definition of an ID could not be read.
func (d damaged) has(folder, id string) bool {
	if len(d) == 0 {
		return false
	}
	name, old := fileNames(id)
	return d[folder+"/"+name] || d[folder+"/"+old]
}

// remove deletes the file of an instance or check from the set. It is called when that ID is
// registered again or deregistered.
func (d damaged) remove(folder, id string) {
	if len(d) == 0 {
		return
	}
	name, old := fileNames(id)
	delete(d, folder+"/"+name)
	delete(d, folder+"/"+old)
}
