package telemetry

// CountOfNode adds one to the named counter, with the shared node's name as its "node" label.
func (r *Registry) CountOfNode(name, node string) { r.find(counter, name, label{"node", node}).add(1) }

// SetOfNode sets the named gauge, with the shared node's name as its "node" label.
func (r *Registry) SetOfNode(name, node string, value int) {
	r.find(gauge, name, label{"node", node}).set(float64(value))
}
