package health

import "github.com/muster-sd/muster/catalog"

// Register is the command that writes a node, an instance on that node, and checks, in this order.
// It writes all of them or none. It is declared here because this is the lowest package in the
// import graph that knows all three types.
type Register struct {
	catalog.Registration `codec:"Registration"`
	Checks               []Check `codec:"Checks"`
}
