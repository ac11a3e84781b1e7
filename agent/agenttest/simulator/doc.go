// Package simulator contains only tests. They run whole servers in virtual time under seeded,
// overlapping faults, and check the promises in docs/reference/guarantees.md. DESIGN.md describes
// the faults, and the limits of the simulation.
package simulator
