package telemetry

// CountOfNode adds one to a counter of a shared node.
func (r *Registry) CountOfNode(name, node string) { r.find(counter, name, label{"node", node}).add(1) }

// SetOfNode sets a gauge of a shared node.
func (r *Registry) SetOfNode(name, node string, value int) {
	r.find(gauge, name, label{"node", node}).set(float64(value))
}
