package local

// damaged is the set of unreadable definition files, keyed by directory and file name. The
// corresponding catalog entries are left unchanged. It is guarded by the table's lock.
type damaged map[string]bool

// has reports whether the definition of an ID could not be read.
func (d damaged) has(folder, id string) bool {
	if len(d) == 0 {
		return false
	}
	name, old := fileNames(id)
	return d[folder+"/"+name] || d[folder+"/"+old]
}

// remove clears the record of an unreadable definition after its ID has been registered again or
// removed.
func (d damaged) remove(folder, id string) {
	if len(d) == 0 {
		return
	}
	name, old := fileNames(id)
	delete(d, folder+"/"+name)
	delete(d, folder+"/"+old)
}
